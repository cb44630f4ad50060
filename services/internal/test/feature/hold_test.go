package feature_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// This file shows that retention, compaction and expiry wait for queues and feeds.

const heldStream = "n/chat/jobs"

type holdWorld struct {
	*feedWorld
	id meta.ShardID
	q  *sdk.Queue
}

// withHeldStream creates a stream with the queue "workers".
func withHeldStream(t *testing.T, o nodetest.Options, request *varvev1.CreateStreamRequest, test func(*testing.T, *holdWorld)) {
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		w := &holdWorld{feedWorld: &feedWorld{Cluster: c}}
		request.Stream = heldStream
		if life := request.GetExpireTime(); life != nil { // The test's time begins only now.
			request.ExpireTime = timestamppb.New(time.Now().Add(time.Duration(life.GetSeconds()) * time.Second))
		}
		w.id = c.CreateWith(request)[0]
		w.q = w.queue(heldStream)
		test(t, w)
	})
}

func retaining(s *varvev1.StreamSettings) *varvev1.CreateStreamRequest {
	return &varvev1.CreateStreamRequest{Settings: s}
}

func forAMinute() *varvev1.StreamSettings {
	return &varvev1.StreamSettings{RetentionAge: durationpb.New(time.Minute)}
}

func expiringStreams() map[string]*varvev1.CreateStreamRequest {
	return map[string]*varvev1.CreateStreamRequest{
		"TTL":            {Ttl: durationpb.New(20 * time.Second)},
		"time of expiry": {ExpireTime: &timestamppb.Timestamp{Seconds: 20}},
	}
}

// statsOf wakes no shard and renews no TTL.
func statsOf(c *nodetest.Cluster, name meta.StreamName) *sdk.StreamStats {
	c.T.Helper()
	r, err := c.Any().Client.Stats.GetStreamStats(c.Context(), &varvev1.GetStreamStatsRequest{Stream: name.String()})
	c.Must(err)
	return r.GetStats()
}

func firstOffsetOf(c *nodetest.Cluster, id meta.ShardID) uint64 {
	c.T.Helper()
	return statsOf(c, id.Stream).GetShards()[id.Shard].GetFirstOffset()
}

func awaitFirstOffset(c *nodetest.Cluster, id meta.ShardID, want uint64) {
	c.T.Helper()
	c.Within(15*time.Minute, "retention moves the first offset", func() bool { return firstOffsetOf(c, id) >= want })
	if got := firstOffsetOf(c, id); got != want {
		c.T.Fatalf("the first offset is %d, want %d", got, want)
	}
}

// isListed asks only the catalog, so that it leaves the expiry to the background job.
func isListed(c *nodetest.Cluster, id meta.ShardID) bool {
	c.T.Helper()
	_, err := c.Any().Catalog.Stream(c.Context(), id.Stream)
	if errors.Is(err, meta.ErrNotFound) {
		return false
	}
	c.Must(err)
	return true
}

// wantHolder checks that the cluster's status and the stream's description name a holder, or none with "".
func wantHolder(c *nodetest.Cluster, id meta.ShardID, holder string) {
	c.T.Helper()
	names := func(texts []string) bool {
		if holder == "" {
			return !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, " keeps ") })
		}
		return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, holder+" keeps ") })
	}
	c.Within(3*time.Minute, "status shows the holder "+holder, func() bool {
		return names(statsOf(c, id.Stream).GetHolds()) && names(c.Health().GetNotices())
	})
}

func (w *holdWorld) takeOne() *sdk.Job {
	w.T.Helper()
	jobs, err := w.q.Receive(w.Context(), 1, 5*time.Second)
	if err != nil || len(jobs) != 1 {
		w.T.Fatalf("the queue delivers %d jobs and the error %v, want one job", len(jobs), err)
	}
	return jobs[0]
}

func TestRetentionWaitsForUnfinishedJobs(t *testing.T) {
	for name, settings := range map[string]*varvev1.StreamSettings{
		"age":     forAMinute(),
		"records": {RetentionRecords: new(uint64(1))},
		"bytes":   {RetentionBytes: new(uint64(1 << 20))},
	} {
		t.Run(name, func(t *testing.T) {
			withHeldStream(t, nodetest.Options{Brokers: 1}, retaining(settings), func(t *testing.T, w *holdWorld) {
				w.Archive(w.id, "a")
				w.Must(w.takeOne().Ack(w.Context()))
				w.Archive(w.id, "b")
				large := strings.Repeat("x", 600<<10)
				w.Archive(w.id, large, large)
				w.Advance(2 * time.Minute)
				awaitFirstOffset(w.Cluster, w.id, 1)
				wantHolder(w.Cluster, w.id, "queue workers")
				if d, err := w.q.Describe(w.Context()); err != nil || len(d.GetHolds()) != 1 {
					t.Errorf("the queue has the holds %q and the error %v, want one hold", d.GetHolds(), err)
				}
				if problems := w.Health().GetProblems(); len(problems) > 0 {
					t.Errorf("the cluster has the problems %q, want none", problems)
				}
				if !slices.ContainsFunc(metricNames(w.Any()), func(name string) bool { return strings.HasPrefix(name, "varve_retention_held") }) {
					t.Error("no metric names the queue")
				}
				w.drain(w.q, "b", large, large)
				w.Within(15*time.Minute, "the finished jobs are removed", func() bool { return firstOffsetOf(w.Cluster, w.id) >= 2 })
				wantHolder(w.Cluster, w.id, "")
			})
		})
	}
}

func metricNames(n *nodetest.Node) (names []string) {
	for name := range n.Scrape() {
		names = append(names, name)
	}
	return names
}

func TestHeldShardHibernatesAndAppliesALoweredRetention(t *testing.T) {
	o := nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=20s"}}
	withHeldStream(t, o, retaining(nil), func(t *testing.T, w *holdWorld) {
		w.Archive(w.id, "done")
		w.Must(w.takeOne().Ack(w.Context()))
		w.Must(errorOf(w.appendWith(heldStream, sdk.Delay(8*time.Minute))))
		w.AwaitHibernation(w.id)
		w.Must(errorOf(w.Any().Client.Catalog.UpdateStream(w.Context(), &varvev1.UpdateStreamRequest{Stream: heldStream, Settings: forAMinute(), Confirm: true})))
		awaitFirstOffset(w.Cluster, w.id, 1)
		wantHolder(w.Cluster, w.id, "queue workers")
		w.AwaitHibernation(w.id)
		if row, err := w.Any().Catalog.Shard(w.Context(), w.id); err != nil || row.NextExpiry != 0 {
			t.Errorf("the held shard is to be woken at %d (error %v), want never", row.NextExpiry, err)
		}
		w.Advance(8 * time.Minute)
		w.drain(w.q, "job")
		awaitFirstOffset(w.Cluster, w.id, 2)
		wantHolder(w.Cluster, w.id, "")
	})
}

func TestRetentionWaitsInAShardThatTheQueueHasNotReached(t *testing.T) {
	withHeldStream(t, nodetest.Options{Brokers: 3}, retaining(forAMinute()), func(t *testing.T, w *holdWorld) {
		added := w.Grow(heldStream, 3)
		last := added[len(added)-1]
		w.Archive(last, "job")
		w.Advance(2 * time.Minute)
		wantHolder(w.Cluster, last, "queue workers")
		w.drain(w.q, "job")
		awaitFirstOffset(w.Cluster, last, 1)
	})
}

func TestKafkasRulesWaitForUnfinishedJobs(t *testing.T) {
	withHeldStream(t, nodetest.Options{Brokers: 1}, retaining(forAMinute()), func(t *testing.T, w *holdWorld) {
		row, err := w.Any().Catalog.Stream(w.Context(), w.id.Stream)
		w.Must(err)
		row.Config.KafkaRules = true
		w.Must(errorOf(w.Any().Catalog.Streams().Update(w.Context(), row.Name, row.Config, row.Revision)))
		w.Archive(w.id, "job")
		wantHolder(w.Cluster, w.id, "queue workers")
		w.drain(w.q, "job")
		awaitFirstOffset(w.Cluster, w.id, 1)
	})
}

func TestQueueCanLetItsJobsExpire(t *testing.T) {
	withHeldStream(t, nodetest.Options{Brokers: 1}, retaining(forAMinute()), func(t *testing.T, w *holdWorld) {
		w.Archive(w.id, "job")
		wantHolder(w.Cluster, w.id, "queue workers")
		if now, err := w.q.Configure(w.Context(), sdk.QueueSettings{ExpireJobs: true}); err != nil || !now.ExpireJobs {
			t.Fatalf("the settings are %+v with the error %v, want ExpireJobs", now, err)
		}
		awaitFirstOffset(w.Cluster, w.id, 1)
		wantHolder(w.Cluster, w.id, "")
	})
}

func TestDeleteIsNotHeld(t *testing.T) {
	withHeldStream(t, nodetest.Options{Brokers: 1}, retaining(forAMinute()), func(t *testing.T, w *holdWorld) {
		w.Archive(w.id, "job")
		wantHolder(w.Cluster, w.id, "queue workers")
		w.Delete(w.id)
		w.Eventually("status forgets the hold", func() bool { return len(w.Health().GetNotices()) == 0 })
	})
}

func TestCompactionWaitsForUnfinishedJobs(t *testing.T) {
	settings := &varvev1.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(time.Second)}
	withHeldStream(t, nodetest.Options{Brokers: 1}, retaining(settings), func(t *testing.T, w *holdWorld) {
		for _, value := range []string{"1", "2", "3"} {
			record := &varvev1.Record{Key: []byte("key"), Value: []byte(value)}
			request := &varvev1.AppendRequest{Stream: heldStream, Records: []*varvev1.Record{record}, Ack: varvev1.Ack_ACK_ARCHIVE}
			w.Must(errorOf(w.Any().Client.Streams.Append(w.Context(), request)))
		}
		w.Advance(time.Minute)
		w.drain(w.q, "1", "2", "3")
		w.Within(15*time.Minute, "the finished jobs are compacted", func() bool { return slices.Equal(w.Read(w.id, 0), []string{"3"}) })
	})
}

func TestExpiryWaitsForJobsAndDeadLetters(t *testing.T) {
	for name, request := range expiringStreams() {
		t.Run(name, func(t *testing.T) {
			withHeldStream(t, nodetest.Options{Brokers: 3}, request, func(t *testing.T, w *holdWorld) {
				w.Must(errorOf(w.appendWith(heldStream, sdk.Delay(time.Minute)))) // The delay outlasts the stream.
				w.Advance(2 * time.Minute)
				wantHolder(w.Cluster, w.id, "queue workers")
				w.Must(w.takeOne().Reject(w.Context(), "no"))
				w.Advance(2 * time.Minute)
				discard := &varvev1.DiscardDeadLettersRequest{Stream: heldStream, Group: "workers", All: true}
				if r, err := w.Any().Client.Queues.DiscardDeadLetters(w.Context(), discard); err != nil || r.GetCount() != 1 {
					t.Fatalf("%d dead letters were discarded, with the error %v; want 1", r.GetCount(), err)
				}
				w.Within(2*time.Minute, "the stream expires", func() bool { return !isListed(w.Cluster, w.id) })
			})
		})
	}
}

func TestPushKeepsItsStream(t *testing.T) {
	o := nodetest.Options{Brokers: 1, Flags: []string{"--push-allow=" + receiverAddress}}
	for name, request := range expiringStreams() {
		t.Run(name, func(t *testing.T) {
			withHeldStream(t, o, request, func(t *testing.T, w *holdWorld) {
				if r, err := w.q.ConfigurePush(w.Context(), sdk.PushOptions{URL: "http://" + receiverAddress}); err != nil || len(r.GetWarnings()) > 0 {
					t.Fatalf("the push has the warnings %q and the error %v, want neither", r.GetWarnings(), err)
				}
				w.Advance(3 * time.Minute)
				wantHolder(w.Cluster, w.id, "queue workers")
				w.Must(errorOf(w.q.Configure(w.Context(), sdk.QueueSettings{ExpireJobs: true})))
				w.Within(2*time.Minute, "the stream expires", func() bool { return !isListed(w.Cluster, w.id) })
			})
		})
	}
}

func TestDelayBeyondTheRetentionNeedsAQueue(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		w := &feedWorld{Cluster: c}
		c.CreateWith(&varvev1.CreateStreamRequest{Stream: heldStream, Settings: forAMinute()})
		nodetest.Refused(t, errorOf(w.appendWith(heldStream, sdk.Delay(time.Hour))), varvev1.Reason_REASON_INVALID_ARGUMENT)
		w.queue(heldStream)
		w.Must(errorOf(w.appendWith(heldStream, sdk.Delay(time.Hour))))
	})
}

func TestRetentionWaitsForAFeed(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		id := w.CreateWith(&varvev1.CreateStreamRequest{Stream: heldStream, Settings: forAMinute()})[0]
		resume := w.stall()
		w.Archive(id, "a", "b")
		w.Advance(2 * time.Minute)
		wantHolder(w.Cluster, id, "feed "+feedStream)
		resume()
		w.wantCopies("a", "b")
		awaitFirstOffset(w.Cluster, id, 2)
		wantHolder(w.Cluster, id, "")
		w.wantMissed(0, 0)
	})
}

func TestExpiryWaitsForAFeed(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		ids := w.CreateWith(&varvev1.CreateStreamRequest{Stream: heldStream, Shards: 3, Ttl: durationpb.New(20 * time.Second)})
		resume := w.stall()
		w.Append(ids[2], "a", "b")
		w.Advance(2 * time.Minute)
		wantHolder(w.Cluster, ids[2], "feed "+feedStream)
		resume()
		w.wantCopies("a", "b")
		w.Within(2*time.Minute, "the source expires", func() bool { return !isListed(w.Cluster, ids[2]) })
		w.wantMissed(0, 0)
	})
}
