package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// metadataOf asks for the named topics, which may be none.
func metadataOf(topics ...string) *kmsg.MetadataRequest {
	r := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{}}
	for _, topic := range topics {
		r.Topics = append(r.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	return r
}

func listedTopics(c *client) (names []string) {
	c.t.Helper()
	for _, topic := range do[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 12}).Topics {
		names = append(names, *topic.Topic)
	}
	return names
}

func wantTopicCodes(c *client, r *kmsg.MetadataRequest, want ...int16) {
	c.t.Helper()
	var got []int16
	for _, topic := range do[*kmsg.MetadataResponse](c, r).Topics {
		got = append(got, topic.ErrorCode)
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("codes of the topics = %v, want %v", got, want)
	}
}

// brokerIDs returns the id of each broker that Metadata lists, by host.
func brokerIDs(c *client) map[string]int32 {
	c.t.Helper()
	ids := map[string]int32{}
	for _, b := range do[*kmsg.MetadataResponse](c, metadataOf()).Brokers {
		ids[b.Host] = b.NodeID
	}
	return ids
}

func firstPartition(c *client, topic string) kmsg.MetadataResponseTopicPartition {
	c.t.Helper()
	return do[*kmsg.MetadataResponse](c, metadataOf(topic)).Topics[0].Partitions[0]
}

func TestMetadataNamesALikelyLeaderWithoutWakingTheShard(t *testing.T) {
	bubble(t, settings{brokers: 3, flags: []string{"--hibernate-after=10s"}}, func(t *testing.T, w *world) {
		id, c := w.createTopic("orders", 1).Shard(0), w.dial(w.Nodes[0])
		ids := brokerIDs(c)
		row := func() catalog.ShardRow {
			row, err := w.Nodes[0].Catalog.Shard(t.Context(), id)
			if err != nil {
				t.Fatal(err)
			}
			return row
		}
		for _, state := range []catalog.ShardState{catalog.ShardCreated, catalog.ShardHibernating} {
			w.Eventually(fmt.Sprint("the shard is ", state), func() bool { return row().State == state })
			before, likely := row(), firstPartition(c, "orders")
			if want := int32(meta.LeaderEpochOf(before.Lineage, before.Epoch)); likely.ErrorCode != 0 || likely.LeaderEpoch != want || len(likely.ISR) != 3 {
				t.Fatalf("%s partition = %+v, want three replicas and the last epoch, %d", state, likely, want)
			}
			listedTopics(c)
			if after := row(); after.Revision != before.Revision {
				t.Fatalf("Metadata changed the %s shard to %+v", state, after)
			}
			w.Append(id, "one")
			if p := firstPartition(c, "orders"); p.Leader != likely.Leader || p.Leader != ids[hostOf(w.Leader(id))] || p.LeaderEpoch <= likely.LeaderEpoch {
				t.Fatalf("partition after an append = %+v, want leader %d in an epoch above %d", p, likely.Leader, likely.LeaderEpoch)
			}
		}
	})
}

func TestMetadataFollowsAFailoverAndBrokersKeepTheirIDs(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.Append(id, "one")
		leader := w.Leader(id)
		c := w.dial(leader.Others()[0])
		ids := brokerIDs(c)
		if got := []int32{ids[hostOf(w.Nodes[0])], ids[hostOf(w.Nodes[1])], ids[hostOf(w.Nodes[2])]}; !slices.Equal(slices.Sorted(slices.Values(got)), []int32{1, 2, 3}) {
			t.Fatalf("ids = %v, want 1, 2 and 3", ids)
		}
		leader.Kill()
		w.Settle()
		dead := ids[hostOf(leader)]
		if p := firstPartition(c, "orders"); p.ErrorCode != 0 || p.Leader == dead || len(p.ISR) != 2 || !slices.Equal(p.OfflineReplicas, []int32{dead}) {
			t.Errorf("partition = %+v, want another leader, and %d offline", p, dead)
		}
		if live := brokerIDs(c); len(live) != 2 {
			t.Errorf("brokers = %v, want two", live)
		}
		w.revive(leader)
		row, err := leader.Catalog.Cluster(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		cluster := do[*kmsg.DescribeClusterResponse](w.dial(leader), &kmsg.DescribeClusterRequest{Version: 1, EndpointType: 1})
		if cluster.ClusterID != row.ID.String() || cluster.ControllerID != dead || len(cluster.Brokers) != 3 {
			t.Fatalf("cluster = %+v, want three brokers and controller %d", cluster, dead)
		}
		for _, b := range cluster.Brokers {
			if b.NodeID != ids[b.Host] || b.Port != 9092 {
				t.Errorf("broker = %+v, want id %d and port 9092", b, ids[b.Host])
			}
		}
	})
}

func TestMetadataCreatesATopicWherePolicyAllows(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c, request := w.dial(w.Nodes[0]), metadataOf("orders", "a/b", "bad name", "", "orders")
		const unknown, invalid = kafka.CodeUnknownTopicOrPartition, kafka.CodeInvalidTopic
		request.AllowAutoTopicCreation = true
		wantTopicCodes(c, request, unknown, invalid, invalid, invalid)

		update := streamapi.UpdateNamespaceRequest{Name: "default", Settings: &api.NamespaceSettings{CreateOnAppend: new(true)}}
		if _, err := w.Nodes[0].API.Namespaces.Update(t.Context(), w.root, update); err != nil {
			t.Fatal(err)
		}
		wantTopicCodes(c, metadataOf("orders"), unknown)
		wantTopicCodes(c, request, 0, invalid, invalid, invalid)
		old := metadataOf("old")
		old.Version = 1 // It has no field to forbid the creation.
		wantTopicCodes(c, old, 0)
		if got := listedTopics(c); !slices.Equal(got, []string{"old", "orders"}) {
			t.Errorf("topics = %v, want old and orders", got)
		}
	})
}

func TestATopicIDChangesWhenTheTopicIsCreatedAgain(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c, first := w.dial(w.Nodes[0]), w.createTopic("orders", 2)
		old := do[*kmsg.MetadataResponse](c, metadataOf("orders")).Topics[0].TopicID
		byID := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: old}}}
		if topic := do[*kmsg.MetadataResponse](c, byID).Topics[0]; topic.ErrorCode != 0 || *topic.Topic != "orders" || len(topic.Partitions) != 2 {
			t.Fatalf("topic by id = %+v, want orders with two partitions", topic)
		}
		w.Delete(first.Shard(0))
		wantTopicCodes(c, metadataOf("orders"), kafka.CodeUnknownTopicOrPartition)
		w.createTopic("orders", 1)
		if id := do[*kmsg.MetadataResponse](c, metadataOf("orders")).Topics[0].TopicID; id == old {
			t.Error("the new topic has the id of the deleted one")
		}
		wantTopicCodes(c, byID, kafka.CodeUnknownTopicID)
	})
}

func TestARestoreKeepsTopicIDsAndAZoneIsARack(t *testing.T) {
	bubble(t, settings{flags: []string{"--zone=north"}}, func(t *testing.T, w *world) {
		w.Archive(w.createTopic("orders", 1).Shard(0), "a")
		before := adminMetadata(w.dial(w.Nodes[0]), "orders").TopicID
		w = w.restoredFromBucket(w.snapshotForRestore())
		got := do[*kmsg.MetadataResponse](w.dial(w.Nodes[0]), metadataOf("orders"))
		if id := got.Topics[0].TopicID; id != before || id == [16]byte{} {
			t.Errorf("topic id after the restore = %x, want %x", id, before)
		}
		if rack := adminText(got.Brokers[0].Rack); rack != "north" {
			t.Errorf("rack = %s, want north", rack)
		}
	})
}

// smallPages makes every listing of a catalog take many pages.
type smallPages struct{ node.CatalogStore }

func (s smallPages) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if r.Limit > 0 {
		r.Limit = min(r.Limit, 3)
	}
	return s.CatalogStore.Range(ctx, r)
}

func TestAListOfTopicsIsCompleteOrRefused(t *testing.T) {
	paged := func(kv node.CatalogStore) node.CatalogStore { return smallPages{kv} }
	bubble(t, settings{kv: paged}, func(t *testing.T, w *world) {
		want := []string{"A", "order", "order-1", "orders", "z"}
		for _, name := range want {
			w.createTopic(name, 2)
		}
		for i := range 7 {
			w.createTopic(fmt.Sprintf("default/order/%d", i), 1)
		}
		for _, version := range []int16{0, 1, 12} {
			var got []string
			for _, topic := range do[*kmsg.MetadataResponse](w.dial(w.Nodes[0]), &kmsg.MetadataRequest{Version: version}).Topics {
				if got = append(got, *topic.Topic); len(topic.Partitions) != 2 || topic.Partitions[1].Leader != 1 {
					t.Errorf("version %d: topic = %+v, want two partitions on broker 1", version, topic)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("version %d: topics = %v, want %v", version, got, want)
			}
		}
		if _, err := w.Nodes[0].API.Streams.LocateFlat(t.Context(), w.root, "default", 9); err == nil || api.Classify(err).Class != api.ClassExhausted {
			t.Errorf("listing 10 shards with a limit of 9: error = %v, want a refusal", err)
		}
	})
}

// severable is a catalog that one broker can be cut off from.
type severable struct {
	node.CatalogStore
	cut atomic.Bool
}

func (s *severable) wrap(kv node.CatalogStore) node.CatalogStore {
	s.CatalogStore = kv
	return s
}

var errSevered = meta.Errorf(meta.ErrUnavailable, "the catalog is unreachable")

func (s *severable) KeepAlive(ctx context.Context, id kvstore.LeaseID) error {
	if s.cut.Load() {
		return errSevered
	}
	return s.CatalogStore.KeepAlive(ctx, id)
}

func (s *severable) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if s.cut.Load() {
		return kvstore.Page{}, errSevered
	}
	return s.CatalogStore.Range(ctx, r)
}

func TestABrokerThatIsCutOffClosesItsConnections(t *testing.T) {
	kv := new(severable)
	bubble(t, settings{kv: kv.wrap}, func(t *testing.T, w *world) {
		w.createTopic("orders", 1)
		c, lister := w.dial(w.Nodes[0]), w.dial(w.Nodes[0])
		kv.cut.Store(true)
		wantTopicCodes(c, metadataOf("orders"), kafka.CodeLeaderNotAvailable)
		lister.send(&kmsg.MetadataRequest{Version: 12})
		lister.wantClosed() // An empty list would say that all topics were deleted.
		c.wantClosed()
		w.dial(w.Nodes[0]).wantClosed()
		if got := w.closedFor("not_member"); got != 2 {
			t.Errorf("%d connections were closed because the broker is no member, want 2", got)
		}
		kv.cut.Store(false)
		w.Settle()
		wantTopicCodes(w.dial(w.Nodes[0]), metadataOf("orders"), 0)
	})
}

func TestABrokerWhoseLeaseEndedUnnoticedRegistersAgain(t *testing.T) {
	bubble(t, settings{brokers: 2}, func(t *testing.T, w *world) {
		c, kv := w.dial(w.Nodes[0]), w.KV
		want := brokerIDs(c)[hostOf(w.Nodes[1])]
		registration, _, _, err := kv.Get(t.Context(), "brokers/b")
		if err != nil {
			t.Fatal(err)
		}
		kv.DropWatches()
		if err := kv.Revoke(t.Context(), registration.Lease); err != nil {
			t.Fatal(err)
		}
		w.Settle()
		if now, found, _, err := kv.Get(t.Context(), "brokers/b"); err != nil || !found || now.Lease == registration.Lease {
			t.Fatalf("registration = %+v, %v; want one on a new lease", now, err)
		}
		for _, c := range []*client{c, w.dial(w.Nodes[1])} {
			if ids := brokerIDs(c); len(ids) != 2 || ids[hostOf(w.Nodes[1])] != want {
				t.Errorf("brokers = %v, want b with id %d again", ids, want)
			}
		}
	})
}

func TestAReplicaThatItsLeaderCannotReachIsNotInSync(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(_ *testing.T, w *world) {
		id := w.createTopic("t", 1).Shard(0)
		w.Append(id, "a")
		leader := w.Leader(id)
		cut, third := leader.Others()[0], leader.Others()[1]
		c := w.dial(third)
		inSync := func(want int) func() bool {
			return func() bool {
				leader.Produce("t", 0, producePlain("b"))
				third.Produce("t", 0, producePlain("b"))
				w.Advance(time.Second)
				return len(firstPartition(c, "t").ISR) == want
			}
		}
		// With only one link cut, the third broker could take over and reach all replicas.
		heal, healThird := w.Cut(leader, cut), w.Cut(third, cut)
		w.Eventually("two replicas are in sync", inSync(2))
		heal()
		healThird()
		w.Eventually("all replicas are in sync", inSync(3))
	})
}
