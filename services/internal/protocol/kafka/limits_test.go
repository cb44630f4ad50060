package kafka_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/security/access"
)

func TestAQuotaRefusesEveryPartOfARequest(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("orders", 2)
		set := adminapi.SetQuotaRequest{Namespace: "default"}
		set.Limits[quota.Connections] = new(uint64(1))
		if _, err := w.Nodes[0].API.Quotas.Set(t.Context(), w.root, set); err != nil {
			t.Fatal(err)
		}
		w.dial(w.Nodes[0]).send(fetchWaiting(fetchOf("orders", 0)))
		w.Settle()
		r := do[*kmsg.ProduceResponse](w.dial(w.Nodes[0]), produceTo("orders", producePlain("a"), producePlain("b")))
		for _, p := range r.Topics[0].Partitions {
			if p.ErrorCode == kafka.CodeNone {
				t.Errorf("partition %d took a batch from a connection above the quota", p.Partition)
			}
		}
	})
}

func TestEachProducedBatchCountsTowardTheRateOfRequests(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("orders", 8)
		set := adminapi.SetQuotaRequest{Namespace: "default"}
		set.Limits[quota.Requests] = new(uint64(4))
		if _, err := w.Nodes[0].API.Quotas.Set(t.Context(), w.root, set); err != nil {
			t.Fatal(err)
		}
		c := w.dial(w.Nodes[0])
		for _, n := range []int{3, 8} {
			time.Sleep(10 * time.Second)
			var batches [][]byte
			for range n {
				batches = append(batches, producePlain("a"))
			}
			r := do[*kmsg.ProduceResponse](c, produceTo("orders", batches...))
			if throttled := r.ThrottleMillis > 0; throttled != (n > 4) {
				t.Errorf("throttle time after %d batches = %d ms, want one only above the rate of 4", n, r.ThrottleMillis)
			}
			for _, p := range r.Topics[0].Partitions {
				if p.ErrorCode != kafka.CodeNone {
					t.Errorf("partition %d has code %d, want its batch to be stored", p.Partition, p.ErrorCode)
				}
			}
		}
		time.Sleep(10 * time.Second)
		if r := do[*kmsg.FetchResponse](c, fetchOf("orders", make([]int64, 8)...)); r.ThrottleMillis > 0 {
			t.Errorf("throttle time of a fetch of 8 partitions = %d ms, want it to count once", r.ThrottleMillis)
		}
	})
}

// slowAuthorizer makes the concurrent parts of a request overlap.
type slowAuthorizer struct{ access.Authorizer }

func (a slowAuthorizer) Authorize(ctx context.Context, p access.Principal, action access.Action) error {
	defer time.Sleep(time.Millisecond)
	return a.Authorizer.Authorize(ctx, p, action)
}

// sharedLog is a log that a test can read while the server writes.
type sharedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *sharedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// count returns the number of lines that have both texts.
func (l *sharedLog) count(a, b string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		if strings.Contains(line, a) && strings.Contains(line, b) {
			n++
		}
	}
	return n
}

func TestEachTopicOfARequestGetsItsOwnAuditLine(t *testing.T) {
	var log sharedLog
	bubble(t, settings{
		tokens: true, logger: slog.New(slog.NewTextHandler(&log, nil)),
		api: func(o *node.APIOptions) { o.Authorizer = slowAuthorizer{o.Authority} },
	}, func(t *testing.T, w *world) {
		outcomes := map[string]string{"mine-1": "ok", "mine-2": "ok", "theirs": "denied"}
		alter, trim, remove := &kmsg.AlterConfigsRequest{}, &kmsg.DeleteRecordsRequest{}, &kmsg.DeleteTopicsRequest{}
		for name := range outcomes {
			w.createTopic(name, 2)
			alter.Resources = append(alter.Resources, kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
			trim.Topics = append(trim.Topics, kmsg.DeleteRecordsRequestTopic{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0}, {Partition: 1}}})
			remove.TopicNames = append(remove.TopicNames, name)
		}
		c := w.dial(w.Nodes[0])
		c.login(w.token("manage:default/mine-*", "read:default/theirs"))
		for r, want := range map[kmsg.Request]int{alter: 1, trim: 2} {
			do[kmsg.Response](c, r)
			wantAudited(t, &log, r, outcomes, want)
		}
		do[kmsg.Response](c, remove)
		wantAudited(t, &log, remove, outcomes, 1)
	})
}

func wantAudited(t *testing.T, log *sharedLog, r kmsg.Request, outcomes map[string]string, want int) {
	t.Helper()
	for name, outcome := range outcomes {
		call, rest := "call=kafka."+kmsg.NameForKey(r.Key()), "object=default/"+name+" outcome="+outcome
		if got := log.count(call, rest); got != want {
			t.Errorf("%d audit lines have %s and %s, want %d", got, call, rest, want)
		}
	}
}

// allocatedBy returns the bytes that the process allocates while f runs.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestALongTopicNameIsNotCopiedForEachPartition(t *testing.T) {
	const partitions, length = 4000, 32_000
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c, r := w.dial(w.Nodes[0]), &kmsg.OffsetForLeaderEpochRequest{Version: 4}
		r.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
			Topic: strings.Repeat("a", length), Partitions: make([]kmsg.OffsetForLeaderEpochRequestTopicPartition, partitions),
		}}
		if n := allocatedBy(func() { do[kmsg.Response](c, r) }); n > partitions*length/2 {
			t.Errorf("the request allocated %d bytes, want far less than the %d of a name for each partition", n, partitions*length)
		}
	})
}

// longTopicName is a Metadata request with a name that is too long for Kafka's strings, which kmsg does not encode.
type longTopicName struct{ *kmsg.MetadataRequest }

func (longTopicName) AppendTo(b []byte) []byte {
	const size = math.MaxInt16 + 1
	b = binary.AppendUvarint(append(append(b, 2), make([]byte, 16)...), size+1) // There is one topic, without an id.
	return append(append(b, strings.Repeat("a", size)...), 0, 0, 0, 0)
}

func TestStringsAndNestedTagsAreBounded(t *testing.T) {
	// Tag 1 of a Fetch is an object of 12 bytes that has tags of its own.
	state := binary.AppendUvarint(make([]byte, 12), 300_000)
	for key := range uint64(300_000) {
		state = append(binary.AppendUvarint(state, key), 0)
	}
	nested := fetchOf("orders", 0)
	nested.UnknownTags.Set(1, state)
	bubble(t, settings{}, func(t *testing.T, w *world) {
		for i, r := range []kmsg.Request{longTopicName{metadataOf()}, nested} {
			c := w.dial(w.Nodes[0])
			c.send(r)
			c.wantClosed()
			if got := w.closedFor("too_large"); got != i+1 {
				t.Errorf("%d connections were closed for a request that is too large, want %d", got, i+1)
			}
		}
	})
}

func TestAWaitingFetchGivesWayWhenMemoryIsFull(t *testing.T) {
	bubble(t, settings{kafka: func(o *kafka.Options) { o.MemoryLimit = 1 << 20 }}, func(t *testing.T, w *world) {
		w.Append(w.createTopic("orders", 1).Shard(0), fetchPadded("a", 300<<10))
		greedy, r := w.dial(w.Nodes[0]), fetchWaiting(fetchOf("orders", 0))
		r.MinBytes = math.MaxInt32
		greedy.send(r)
		w.Settle()
		large := metadataOf()
		large.UnknownTags.Set(99, make([]byte, 400<<10))
		do[*kmsg.MetadataResponse](w.dial(w.Nodes[0]), large)
		wantFetched(t, greedy.fetched(), "0:a")
		w.wantNoMemoryHeld()
	})
}

func TestAFetchWaitsForAtMostAMinute(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("orders", 1)
		c, r := w.dial(w.Nodes[0]), fetchOf("orders", 0)
		r.MaxWaitMillis = math.MaxInt32
		c.send(r)
		time.Sleep(time.Minute + time.Second)
		if !c.answered() {
			t.Error("the fetch still waits and holds its memory")
		}
	})
}

func TestAClientThatDoesNotReadGivesWayWhenMemoryIsFull(t *testing.T) {
	s := withMemory(settings{tokens: true}, 1<<20)
	s.socketBuffer = 64 // The response to ApiVersions does not fit.
	bubble(t, s, func(t *testing.T, w *world) {
		tagged := &kmsg.ApiVersionsRequest{Version: 3}
		for key := range uint32(2000) {
			tagged.UnknownTags.Set(100+key, nil)
		}
		w.sendOnly(tagged)
		synctest.Wait()
		if w.Nodes[0].Kafka.Memory() == 0 {
			t.Fatal("no memory is held, want a response that waits for its client")
		}
		c, large := w.dial(w.Nodes[0]), metadataOf()
		c.login(w.root.Principal.Token())
		large.UnknownTags.Set(99, make([]byte, 400<<10))
		do[*kmsg.MetadataResponse](c, large)
	})
}

func TestAnIdleConnectionDoesNotKeepItsLastFetch(t *testing.T) {
	seen := make(chan weak.Pointer[kmsg.FetchRequest], 1)
	bubble(t, settings{server: func(s *kafka.Server) {
		s.ObserveFetch(func(r *kmsg.FetchRequest) { seen <- weak.Make(r) })
	}}, func(t *testing.T, w *world) {
		w.dial(w.Nodes[0]).fetch(fetchOf("orders", 0))
		synctest.Wait()
		runtime.GC()
		if (<-seen).Value() != nil {
			t.Error("the request is still in memory after its response")
		}
	})
}

func TestAFetcherForgetsMostShardsThatItHasNotFound(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		f, r := w.Nodes[0].API.NewFetcher(recordapi.FetcherOptions{}), recordapi.FetchRequest{Namespace: "default"}
		defer f.Close()
		for i := range 20_000 {
			r.Shards = append(r.Shards, recordapi.FetchShard{Stream: fmt.Sprint("missing-", i)})
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		f.Fetch(ctx, w.root, r)
		if n := f.Len(); n > 5000 {
			t.Errorf("the fetcher keeps its place in %d shards after the call, want at most 5000", n)
		}
	})
}
