package feature_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cli/migrate"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/kafkasim"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func (m *move) copiedOrders() {
	m.kafka.CreateTopic("orders", 2)
	m.produce("orders", 0, 20)
	m.kafka.Commit("billing", "orders", source.Position{Offset: 7})
	m.copy()
}

func TestEarlyClientsAreToldToTryAgain(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.copiedOrders()
		conn := m.Any().DialKafka()
		fetch, err := conn.Do(&kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxBytes: 1 << 20, Topics: []kmsg.FetchRequestTopic{{
			Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: 7, PartitionMaxBytes: 1 << 20}},
		}}})
		m.Must(err)
		list, err := conn.Do(&kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}},
		}}})
		m.Must(err)
		commit, err := conn.Do(&kmsg.OffsetCommitRequest{Version: 5, Group: "billing", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}},
		}}})
		m.Must(err)
		for request, code := range map[string]int16{
			"Produce":      m.Any().Produce("orders", 0, nodetest.Encode(t, batch.None, batch.Record{})),
			"Fetch":        fetch.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode,
			"ListOffsets":  list.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode,
			"OffsetCommit": commit.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode,
			"OffsetFetch":  m.fetchOffset("billing", "orders", 0).ErrorCode,
		} {
			if !kerr.IsRetriable(kerr.ErrorForCode(code)) {
				t.Errorf("%s before the promotion: %v, want an error on which clients retry", request, kerr.ErrorForCode(code))
			}
		}
		early := make(chan int)
		go func() { early <- len(m.read("orders", 0)) }()
		time.Sleep(10 * time.Second)
		m.promote("orders")
		if got := <-early; got != 60 {
			t.Errorf("a reader that came early got %d records, want 60", got)
		}
		m.requireEqual("orders")
	})
}

func TestStatusAndQuotasKnowACopy(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.copiedOrders()
		m.AwaitHealthy()
		requireText(t, "the notices", m.Health().GetNotices(), "has yet to promote 1 stream")
		stream, err := m.client.GetStream(t.Context(), "orders")
		if m.Must(err); !stream.GetCopying() {
			t.Errorf("stream = %v, want it described as a copy", stream)
		}
		quota, err := m.client.GetQuota(t.Context(), "default")
		if m.Must(err); quota.GetStoredBytes() != m.status(false)["orders"].Bytes || quota.GetUnmeasuredShards() != 0 {
			t.Errorf("usage = %v, want the bytes of the copy", quota)
		}
		_, err = m.client.SetQuota(t.Context(), "default", &sdk.Quota{StoredBytes: new(quota.GetStoredBytes())})
		m.Must(err)
		time.Sleep(5 * time.Second)
		m.produce("orders", 1, 1)
		if got := m.copy()["orders"]; got.State != migrate.Copying || !strings.Contains(got.Problem, "quota") {
			t.Errorf("status at the quota = %+v, want a copy that waits", got)
		}
	})
}

func TestAPromotionWaitsForTheSource(t *testing.T) {
	for name, c := range map[string]struct {
		begin, end func(*move)
		want       string
	}{
		"a consumer": {
			func(m *move) { m.kafka.Hold("billing", "orders") }, func(m *move) { m.kafka.Hold("billing") },
			`group "billing" reads topic orders`,
		},
		"an open transaction": {
			func(m *move) { m.kafka.Produce("orders", 1, kafkasim.Batch{Records: m.records(1), Transaction: 1}) },
			func(m *move) { m.kafka.EndTransaction("orders", 1, true) },
			"open transaction",
		},
		"a pending position": {
			func(m *move) { m.kafka.Commit("billing", "orders", source.Position{Pending: true}) },
			func(m *move) { m.kafka.Commit("billing", "orders", source.Position{Offset: 9}) },
			`about to move group "billing"`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
				m.copiedOrders()
				c.begin(m)
				requireText(t, "the error", m.tryPromote("orders"), c.want)
				time.AfterFunc(2*time.Second, func() { c.end(m) })
				m.promote("orders")
				m.requireEqual("orders")
			})
		})
	}
}

func TestAPromotionWaitsForProducersAndCommits(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.copiedOrders()
		for want, change := range map[string]func(int){
			"a producer writes to topic orders": func(int) { m.kafka.Produce("orders", 1, kafkasim.Batch{Records: []batch.Record{{}}}) },
			`group "manual" commits`:            func(i int) { m.kafka.Commit("manual", "orders", source.Position{Offset: int64(i)}) },
		} {
			stopped := make(chan struct{})
			go func() {
				defer close(stopped)
				for i := range 30 {
					change(i)
					time.Sleep(700 * time.Millisecond)
				}
			}()
			requireText(t, "the error", m.tryPromote("orders"), want)
			<-stopped
		}
		m.promote("orders")
		m.requireEqual("orders")
	})
}

func TestTopicsOfAGroupArePromotedTogether(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("payments", 1)
		m.kafka.Commit("billing", "payments", source.Position{})
		m.copiedOrders()
		requireText(t, "the error", m.tryPromote("orders"), `group "billing" also reads payments`)
		m.kafka.Commit("billing", "payments", source.Position{Metadata: strings.Repeat("x", 5000)})
		requireText(t, "the error", m.tryPromote("orders", "payments"), "nothing was promoted")
		if got := m.status(false)["orders"].State; got != migrate.Copying {
			t.Fatalf("state of orders = %s, want it still to be copied", got)
		}
		m.kafka.Commit("billing", "payments", source.Position{})
		m.promote("orders", "payments")
		m.requireEqual("payments")
	})
}

func TestStatusFindsWhatDiffersAfterThePromotion(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.copiedOrders()
		m.promote("orders")
		m.promote("orders")
		m.produce("orders", 1, 1)
		requireText(t, "the problem", m.status(false)["orders"].Problem, "3 offsets since the promotion")
		if got := m.copy()["orders"]; got.State != migrate.Promoted || len(m.read("orders", 1)) > 0 {
			t.Errorf("status after another copy = %+v, want the stream left alone", got)
		}
		m.kafka.Elect("orders", 0, 30)
		m.produce("orders", 0, 10)
		requireText(t, "the problem", m.status(true)["orders"].Problem, "the records at offset 30 differ")
	})
}

// failingBucket is a bucket that refuses the writes for which a function reports true.
type failingBucket struct {
	bucket.Bucket
	refuses *atomic.Pointer[func(key string) bool]
}

func (f failingBucket) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if refuses := f.refuses.Load(); refuses != nil && (*refuses)(key) {
		<-ctx.Done()
		return bucket.Info{}, ctx.Err()
	}
	return f.Bucket.Put(ctx, key, body, o)
}

// restored loses the cluster, and returns the move on one that is restored from a copy of the bucket.
func (m *move) restored(from bucket.Bucket) (*move, *restore.Result) {
	m.Kill()
	c, result := m.Restored(nodetest.CloneBucket(m.t, from), restore.Options{})
	return m.on(c), result
}

func TestARestoreKeepsOnlyAPromotedCopy(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		topics := m.fillVariously()
		m.kafka.CreateTopic("orders", 1)
		m.produce("orders", 0, 20)
		m.copy()
		m.Snapshot()
		m.promote(topics...)
		m, result := m.restored(m.Bucket)
		for _, topic := range topics {
			m.requireEqual(topic)
		}
		requireText(t, "the notices", result.Notices, "stream default/orders was being copied from Kafka")
		if got := m.status(false); got["orders"].State != migrate.NotCopied || got["trimmed"].State != migrate.Promoted {
			t.Fatalf("status after the restore = %+v, want only the unfinished copy gone", got)
		}
		_, err := m.client.AdoptLeftOut(t.Context(), []string{"default/orders"}, false)
		requireText(t, "the error of an adoption", err, "unfinished copy")
		m.copy()
		m.promote("orders")
		m, _ = m.restored(m.Bucket)
		m.requireEqual("orders")
	})
}

func TestNoShardOpensBeforeTheJournalHasThePromotion(t *testing.T) {
	b := failingBucket{mem.New("b"), new(atomic.Pointer[func(string) bool])}
	runMove(t, nodetest.Options{Bucket: b}, func(t *testing.T, m *move) {
		m.copiedOrders()
		b.refuses.Store(new(func(key string) bool { return strings.HasPrefix(key, "journal/") }))
		requireText(t, "the error", m.tryPromote("orders"), "run the command again")
		if got := m.status(false)["orders"].State; got != migrate.Promoting {
			t.Fatalf("state = %s, want %s", got, migrate.Promoting)
		}
		requireText(t, "the cluster's problems", m.Health().GetProblems(), "promotion of stream default/orders was interrupted")
		if code := m.Any().Produce("orders", 0, nodetest.Encode(t, batch.None, batch.Record{})); code == 0 {
			t.Fatal("a shard took a record, which a restore would discard")
		}
		lost := nodetest.CloneBucket(t, b.Bucket)
		b.refuses.Store(nil)
		m.promote("orders")
		m.requireEqual("orders")
		m.AwaitHealthy()

		m, _ = m.restored(lost)
		if _, err := m.client.GetStream(t.Context(), "orders"); !errors.Is(err, sdk.ErrNotFound) {
			t.Errorf("after a restore without the journal's entry: error %v, want the copy discarded", err)
		}
	})
}

func TestACopyGoesOnAfterAFailedPromotion(t *testing.T) {
	b := failingBucket{mem.New("b"), new(atomic.Pointer[func(string) bool])}
	runMove(t, nodetest.Options{Bucket: b}, func(t *testing.T, m *move) {
		m.copiedOrders()
		b.refuses.Store(new(func(key string) bool {
			return strings.HasPrefix(key, "manifests/") && strings.Contains(key, "/0000000000000001/")
		}))
		requireText(t, "the error", m.tryPromote("orders"), "run the command again")
		b.refuses.Store(nil)
		m.kafka.Commit("billing", "orders", source.Position{Offset: 61})
		m.produce("orders", 0, 1)
		m.promote("orders")
		m.requireEqual("orders")
		m, _ = m.restored(b.Bucket)
		m.requireEqual("orders")
	})
}

func TestARestoreWithoutAJournalTellsCopiesApart(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("done", 2)
		m.produce("done", 1, 20)
		m.copiedOrders()
		m.promote("done")
		m.Kill()
		m.Must(m.Bucket.Delete(t.Context(), m.Keys("journal/")))
		m, _ = m.restored(m.Bucket)
		m.requireEqual("done")
		if _, err := m.client.GetStream(t.Context(), "orders"); !errors.Is(err, sdk.ErrNotFound) {
			t.Errorf("looking up the unfinished copy: error %v, want it discarded", err)
		}
	})
}

func TestDeletingACopyEmptiesTheBucket(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.copiedOrders()
		_, err := m.client.DeleteStream(t.Context(), "orders", 0)
		m.Must(err)
		m.Within(time.Hour, "the objects are gone", func() bool { return len(m.Keys("streams/"))+len(m.Keys("manifests/")) == 0 })
		if notices := m.Health().GetNotices(); len(notices) > 0 {
			t.Errorf("notices = %q, want none", notices)
		}
	})
}
