package kafka_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// stalling is a catalog that can stop answering reads of the topics whose name has "slow" in it.
type stalling struct {
	node.CatalogStore
	stalled atomic.Bool
}

func (s *stalling) wrap(kv node.CatalogStore) node.CatalogStore {
	s.CatalogStore = kv
	return s
}

func (s *stalling) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if s.stalled.Load() && strings.HasPrefix(key, "streams/") && strings.Contains(key, "slow") {
		<-ctx.Done()
		return kvstore.KeyValue{}, false, 0, ctx.Err()
	}
	return s.CatalogStore.Get(ctx, key)
}

func withStallingCatalog(t *testing.T, f func(t *testing.T, w *world, stalled *atomic.Bool)) {
	kv := new(stalling)
	bubble(t, settings{kv: kv.wrap}, func(t *testing.T, w *world) { f(t, w, &kv.stalled) })
}

// changeUnnoticed changes a topic's settings as another broker would.
func (w *world) changeUnnoticed(id meta.ShardID, config catalog.StreamConfig) {
	w.t.Helper()
	if _, err := w.Nodes[0].Catalog.Streams().Update(w.t.Context(), id.Stream, config, 0); err != nil {
		w.t.Fatal(err)
	}
}

func TestASlowOffsetFetchGetsARetriableCodeBeforeTheClientGivesUp(t *testing.T) {
	withStallingCatalog(t, func(t *testing.T, w *world, stalled *atomic.Bool) {
		w.createTopic("slow", 1)
		m, r := w.groupClient("g0", ""), &kmsg.OffsetFetchRequest{Version: 8}
		w.createTopic("other", 1)
		m.commit("other", 0, 1) // The broker would not need the catalog for a topic that it holds.
		for i := range 20 {
			r.Groups = append(r.Groups, kmsg.OffsetFetchRequestGroup{Group: fmt.Sprint("g", i), Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "slow", Partitions: []int32{0}}}})
		}
		stalled.Store(true)
		m.send(r)
		if time.Sleep(29 * time.Second); !m.answered() {
			t.Error("OffsetFetch has no answer when a client's request times out")
		}
		groups := receive[*kmsg.OffsetFetchResponse](m.client).Groups
		if len(groups) != len(r.Groups) {
			t.Fatalf("got %d groups, want %d", len(groups), len(r.Groups))
		}
		for _, g := range groups {
			if p := g.Topics[0].Partitions[0]; g.ErrorCode != kafka.CodeCoordinatorLoadInProgress || p.ErrorCode != g.ErrorCode || p.Offset != -1 {
				t.Errorf("answer = %+v, want COORDINATOR_LOAD_IN_PROGRESS and offset -1", g)
			}
		}
		stalled.Store(false)
		m.wantPosition("slow", 0, -1)
		m.wantPosition("other", 0, 1)
	})
}

func TestRetentionWaitsUntilItsSettingsCanBeRead(t *testing.T) {
	withStallingCatalog(t, func(t *testing.T, w *world, stalled *atomic.Bool) {
		for _, topic := range []string{"slow-lengthened", "slow-unchanged"} {
			adminCreate(w.dial(w.Nodes[0]), adminTopic(topic, 1, "retention.ms=120000"))
			w.Archive(adminMustStream(w, topic).Shard(0), "a")
		}
		time.Sleep(90 * time.Second)
		w.changeUnnoticed(adminMustStream(w, "slow-lengthened").Shard(0), catalog.StreamConfig{UnlimitedAge: true})
		stalled.Store(true)
		time.Sleep(3 * time.Minute)
		stalled.Store(false)
		w.Advance(3 * time.Minute)
		if lengthened, unchanged := adminStart(w, "slow-lengthened"), adminStart(w, "slow-unchanged"); lengthened != 0 || unchanged != 1 {
			t.Errorf("the topics start at %d and %d, want 0 and 1", lengthened, unchanged)
		}
	})
}

// No timer wakes a hibernating shard for a retention by size or by count.
func TestAShardDoesNotHibernateWithADelayedTrim(t *testing.T) {
	kv, s := new(stalling), hibernating()
	s.kv = kv.wrap // A shared round archives without the settings.
	bubble(t, s, func(t *testing.T, w *world) {
		id := w.createWith("default/slow", catalog.StreamConfig{RetentionRecords: 1})
		w.Archive(id, "a")
		w.Append(id, "b")
		kv.stalled.Store(true)
		time.Sleep(5 * time.Minute)
		kv.stalled.Store(false)
		w.awaitHibernation(id)
		if start := adminStart(w, "slow"); start != 1 {
			t.Errorf("the topic starts at %d, want 1", start)
		}
	})
}

func TestCompactionWaitsUntilItsSettingsCanBeRead(t *testing.T) {
	withStallingCatalog(t, func(t *testing.T, w *world, stalled *atomic.Bool) {
		var ids []meta.ShardID
		for _, name := range []string{"default/slow-lengthened", "default/slow-unchanged"} {
			id := w.createWith(name, catalog.StreamConfig{Compact: true, CompactionLag: 2 * time.Minute})
			for _, value := range []string{"old", "new"} {
				w.storeRecords(id, recordapi.AckArchive, batch.Record{Key: []byte("key"), Value: []byte(value)})
			}
			ids = append(ids, id)
		}
		time.Sleep(90 * time.Second)
		w.changeUnnoticed(ids[0], catalog.StreamConfig{Compact: true, CompactionLag: 24 * time.Hour})
		stalled.Store(true)
		time.Sleep(10 * time.Minute)
		stalled.Store(false)
		w.Advance(10 * time.Minute)
		c := w.dial(w.Nodes[0])
		wantFetched(t, c.fetch(fetchOf("slow-lengthened", 0)), "0:old 1:new")
		wantFetched(t, c.fetch(fetchOf("slow-unchanged", 0)), "1:new")
	})
}

func TestABrokerThatIsNotYetAMemberClosesItsConnections(t *testing.T) {
	kv := new(severable)
	restarted := false
	loseMembership := func(*kafka.Server) {
		if restarted {
			kv.cut.Store(true)
			time.Sleep(time.Minute) // The lease ends before the Kafka port begins to serve.
		}
	}
	bubble(t, settings{kv: kv.wrap, server: loseMembership}, func(t *testing.T, w *world) {
		w.Kill()
		restarted = true
		w.Nodes[0].Start()
		for range 3 {
			w.dial(w.Nodes[0]).wantClosed()
			time.Sleep(time.Second)
		}
		kv.cut.Store(false)
		w.Settle()
		w.dial(w.Nodes[0]).wantServed()
	})
}

// The questions are asked throughout the failover, and not only after it.
func TestAFailoverNeverNamesADepartedCoordinatorOrShortensAnEpoch(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id, m := w.createTopic("orders", 1).Shard(0), w.groupClient("g", "")
		formGroup("orders", m)
		w.Append(id, "a")
		w.Lead(m.coordinator, id)
		w.Append(id, "b")
		epoch := m.epochAfterReading(1)
		var clients []*client
		for _, n := range m.coordinator.Others() {
			clients = append(clients, w.dial(n))
		}
		m.coordinator.Kill()
		named, ended := false, false
		for i := 0; !named || !ended; i++ {
			if time.Sleep(50 * time.Millisecond); i == 2000 {
				t.Fatalf("a coordinator was named: %t, and the end of the epoch: %t, want both", named, ended)
			}
			for _, c := range clients {
				switch got := c.epochEnd("orders", epoch); {
				case got.ErrorCode == kafka.CodeNone && got.EndOffset == 2:
					ended = true
				case got.ErrorCode != kafka.CodeNotLeaderOrFollower:
					t.Fatalf("end of the epoch = %+v, want offset 2 or NOT_LEADER_OR_FOLLOWER", got)
				}
				listed := brokerIDs(c)
				r := do[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"})
				if _, live := listed[r.Host]; r.ErrorCode == kafka.CodeNone && live {
					named = named || r.Host != hostOf(m.coordinator)
				} else if r.ErrorCode != kafka.CodeCoordinatorNotAvailable {
					t.Fatalf("FindCoordinator = %+v, want one of %v or COORDINATOR_NOT_AVAILABLE", r, listed)
				}
			}
		}
	})
}

func TestARestartedBrokerReportsNoOldEnd(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.Append(id, "a")
		old := w.Leader(id)
		w.dial(old).wantListed("orders", -1, 1, -1)
		old.Kill()
		w.Append(id, "b")
		w.revive(old)
		c := w.dial(old)
		if got := c.listOffset("orders", -1); got.ErrorCode != kafka.CodeNotLeaderOrFollower && got.Offset != 2 {
			t.Errorf("latest offset after the restart = %+v, want 2 or NOT_LEADER_OR_FOLLOWER", got)
		}
		w.Lead(old, id)
		c.wantListed("orders", -1, 2, -1)
		wantFetched(t, c.fetch(fetchOf("orders", 1)), "1:b")
	})
}

// delaying is a catalog that takes a second to read a shard of a topic whose name has "slow" in it.
type delaying struct{ node.CatalogStore }

func (d delaying) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if strings.HasPrefix(key, "shards/") && strings.Contains(key, "slow") {
		time.Sleep(time.Second)
	}
	return d.CatalogStore.Get(ctx, key)
}

func TestAFirstFetchWaitsForAPartitionThatIsSlowToLocate(t *testing.T) {
	bubble(t, settings{kv: func(kv node.CatalogStore) node.CatalogStore { return delaying{kv} }}, func(t *testing.T, w *world) {
		w.createTopic("slow", 1)
		w.Append(w.createTopic("quick", 1).Shard(0), "a")
		r := fetchOf("quick", 0)
		r.Topics = append(r.Topics, fetchOf("slow", 0).Topics...)
		wantFetched(t, w.dial(w.Nodes[0]).fetch(r), "0:a", "")
	})
}
