package feature_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// This file checks that the readers of a feed get no copy from a purged source, and that its bytes are erased.

// purgedValue is the value of every record that is purged.
const purgedValue = "PRIVATE"

const kafkaInN = "--kafka-namespace=n"

// mixSources fills the feed with copies of n/chat/bob at both ends and in the middle of its batches, and returns
// the other values with their offsets.
func (w *feedWorld) mixSources() (others map[string]uint64) {
	w.T.Helper()
	bob, ada := w.source("bob", purgedValue), w.Create("n/chat/ada", 1)[0]
	w.awaitCopies(1)
	resume := w.stall() // The copies of several sources then share a batch.
	for i := range 6 {
		w.source(fmt.Sprint("user", i), fmt.Sprint("public ", i))
		w.Append(bob, purgedValue)
	}
	w.Append(ada, "public a", "public b")
	resume()
	w.awaitCopies(15)
	w.Append(bob, purgedValue, purgedValue)
	others = map[string]uint64{}
	for offset, value := range w.awaitCopies(17) {
		if value != purgedValue {
			others[value] = uint64(offset)
		}
	}
	return others
}

func feedFetchRequest(topic string, offset int64) *kmsg.FetchRequest {
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset = offset
	partition.PartitionMaxBytes = 1 << 20
	r := kmsg.NewPtrFetchRequest()
	r.Version = 11
	r.MaxWaitMillis = 1000
	r.MinBytes = 1
	r.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	return r
}

// fetchFeed returns all batches that a Kafka consumer gets of the feed.
func (w *feedWorld) fetchFeed() (all []byte) {
	w.T.Helper()
	var offset int64
	w.Eventually("a Kafka consumer reaches the end of the feed", func() bool {
		return slices.ContainsFunc(w.Running(), func(n *nodetest.Node) bool {
			response, err := n.DialKafka().Do(feedFetchRequest("all", offset))
			w.Must(err)
			p := response.(*kmsg.FetchResponse).Topics[0].Partitions[0]
			all = append(all, p.RecordBatches...)
			for rest := p.RecordBatches; len(rest) > 0; {
				var b kmsg.RecordBatch
				w.Must(b.ReadFrom(rest))
				offset = b.FirstOffset + int64(b.LastOffsetDelta) + 1
				rest = rest[12+b.Length:]
			}
			return p.ErrorCode == 0 && offset == p.HighWatermark
		})
	})
	return all
}

// wantOnly reads the feed in every way through every broker.
func (w *feedWorld) wantOnly(others map[string]uint64) {
	w.T.Helper()
	wantText := func(reader string, text []byte) {
		w.T.Helper()
		if bytes.Contains(text, []byte(purgedValue)) {
			w.T.Errorf("%s gets a purged value", reader)
		}
		if got := bytes.Count(text, []byte("public")); got != len(others) {
			w.T.Errorf("%s gets %d other values, want %d", reader, got, len(others))
		}
	}
	wantText("a Kafka consumer", w.fetchFeed())
	for _, n := range w.Running() {
		_, body, err := n.Client.Do(w.Context(), http.MethodGet, "/v1/stream/"+feedStream+"?offset=-1&format=json", nil, nil)
		w.Must(err)
		wantText("a plain HTTP reader", body)
		var values []byte
		for record, err := range n.SDK().Read(w.Context(), feedStream, sdk.FromStart()) {
			w.Must(err)
			values = append(values, record.Value...)
			if want := others[string(record.Value)]; record.Offset != want {
				w.T.Errorf("the copy %q has offset %d, want %d", record.Value, record.Offset, want)
			}
		}
		wantText("a read session", values)
	}
	wantText("a reader that allows no gaps", []byte(strings.Join(w.Read(w.Shard(feedStream, 0), 0), " ")))
	var last []string
	for record, err := range w.Any().SDK().Read(w.Context(), feedStream, sdk.FromLast(3)) {
		w.Must(err)
		last = append(last, string(record.Value))
	}
	if len(last) != 3 || slices.Contains(last, purgedValue) {
		w.T.Errorf("the last 3 records are %q, want 3 of other sources", last)
	}
}

// bucketHolding returns the keys of the objects that contain a text.
func (w *feedWorld) bucketHolding(text string) (keys []string) {
	w.T.Helper()
	objects, err := nodetest.Objects(context.Background(), w.Bucket)
	w.Must(err)
	for key, data := range objects {
		if bytes.Contains(data, []byte(text)) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (w *feedWorld) awaitErasure() {
	w.T.Helper()
	for began := time.Now(); len(w.bucketHolding(purgedValue)) > 0; w.Advance(10 * time.Minute) {
		if time.Since(began) > 14*time.Hour {
			w.T.Fatalf("the objects %q still have a purged value", w.bucketHolding(purgedValue))
		}
	}
	if faults := nodetest.Faults(w.T, w.Bucket); len(faults) > 0 {
		w.T.Fatalf("fsck finds %+v after the erasure, want nothing", faults)
	}
}

func TestNoReaderGetsTheCopiesOfAPurgedSource(t *testing.T) {
	// Only the announcement can tell a broker of the purge in time.
	late := func(n *nodetest.Node, o *node.Options) {
		nodetest.LateWatches(n.ID, "recovery/purged/", time.Hour)(n, o)
	}
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: late, Flags: []string{"--hibernate-after=1m", kafkaInN}}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		others := w.mixSources()
		snapshot := w.Snapshot()
		w.purge("n/chat/bob")
		w.wantOnly(others)
		w.AwaitHibernation(w.feed)
		w.wantOnly(others)

		w.Kill()
		w.Cluster, _ = w.Restored(w.Bucket, restore.Options{Snapshot: snapshot})
		w.wantOnly(others)
		w.Delete(w.feed)
		w.Must(errorOf(w.Any().SDK().UndeleteStream(w.Context(), &sdk.Undelete{Stream: feedStream, Snapshot: snapshot, RequestId: "1"})))
		w.wantOnly(others)
	})
}

func TestWaitingFetchReturnsNoPurgedCopy(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.source("bob", purgedValue)
		w.awaitCopies(1)
		request := feedFetchRequest("all", 0)
		request.MaxWaitMillis = 10_000
		request.MinBytes = 1 << 20
		conn := w.Leader(w.feed).DialKafka()
		id, err := conn.Send(request)
		w.Must(err)
		w.Advance(time.Second)
		w.purge("n/chat/bob")
		frame, err := conn.ReadFrame()
		w.Must(err)
		response, err := nodetest.DecodeKafka(request, id, frame)
		w.Must(err)
		if code := response.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
			t.Errorf("the fetch fails with code %d", code)
		}
		if bytes.Contains(frame, []byte(purgedValue)) {
			t.Error("a fetch that was answered after the purge has a purged value")
		}
	}, kafkaInN)
}

func TestLiveReadersShareNoPurgedCopy(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.source("first", "hello")
		w.awaitCopies(1)
		client := w.Leader(w.feed).Others()[0].Client
		path := "/v1/stream/" + feedStream + "?format=json&live=sse&offset=-1"
		ctx, cancel := context.WithCancel(w.Context())
		defer cancel()
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, client.URL+path, nil)
		w.Must(err)
		response, err := client.HTTP2.Do(request)
		w.Must(err)
		defer func() { _ = response.Body.Close() }()

		// The reader stalls in a large chunk, while the next ones wait for it in the fan-out.
		w.Advance(time.Second)
		bob, ada := w.Create("n/chat/bob", 1)[0], w.Create("n/chat/ada", 1)[0]
		for range 6 {
			w.Append(ada, strings.Repeat("x", 900<<10))
			w.Advance(100 * time.Millisecond)
		}
		w.Append(bob, purgedValue)
		w.Advance(100 * time.Millisecond)
		w.purge("n/chat/bob")
		w.Append(ada, "public")
		lines := bufio.NewScanner(response.Body)
		lines.Buffer(nil, 16<<20)
		for lines.Scan() && !strings.Contains(lines.Text(), "public") {
			if strings.Contains(lines.Text(), purgedValue) {
				t.Fatal("a live reader gets a purged value")
			}
		}
		if !strings.Contains(lines.Text(), "public") || strings.Contains(lines.Text(), purgedValue) {
			t.Errorf("the live reader ends with %.80q (error %v), want the last value alone", lines.Text(), lines.Err())
		}
	})
}

// signsAll implements bucket.Presigner.
type signsAll struct{}

func (signsAll) Presign(_ context.Context, key string, _ time.Duration) (string, error) {
	return "https://bucket.invalid/" + key, nil
}

func TestSegmentsOfAFeedAreNotGivenOutAfterAPurge(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tune: nodetest.SignedBy(signsAll{})}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		bob := w.source("bob", purgedValue)
		for range 12 { // So much gets a segment of its own.
			w.Append(bob, strings.Repeat("x", 900<<10))
		}
		locate := func() []*varvev1.SegmentSpan {
			located, err := w.Any().Client.Streams.LocateSegments(w.Context(), &varvev1.LocateSegmentsRequest{Stream: feedStream})
			w.Must(err)
			return located.GetSpans()
		}
		w.Within(5*time.Minute, "the feed has a segment", func() bool { return len(locate()) > 0 })
		if url := locate()[0].GetUrl(); strings.Contains(url, "bucket.invalid") {
			t.Errorf("a segment of the feed has the URL %s, which would outlast a purge", url)
		}
		w.purge("n/chat/bob")
		if spans := locate(); len(spans) > 0 {
			t.Errorf("the feed's segments are %v after the purge, want none", spans)
		}
		w.awaitErasure()
	})
}

func TestPurgedCopiesLeaveTheBucket(t *testing.T) {
	for _, hibernating := range []bool{false, true} {
		t.Run(fmt.Sprint("hibernating=", hibernating), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 1, Flags: []string{kafkaInN}}, func(t *testing.T, c *nodetest.Cluster) {
				w := newFeedWorld(c)
				others := w.mixSources()
				w.bury(2)
				w.Advance(15 * time.Minute)
				if hibernating {
					w.Advance(2 * time.Hour)
					w.AwaitHibernation(w.feed)
				}
				d := w.purge("n/chat/bob")
				if left := time.Until(d.CopiesGoneTime); left <= 0 || left > 24*time.Hour {
					t.Errorf("the purge says that the copies are gone in %v, want at most a day", left)
				}
				w.awaitErasure()
				w.wantOnly(others)

				w.source("late", "public late")
				others["public late"] = 17
				w.awaitCopies(len(others))
				w.Advance(time.Minute)
				w.restoreAfterCrash()
				w.wantOnly(others)
			})
		})
	}
}
