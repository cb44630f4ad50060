package storage_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/api/tableapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func createExpiring(c *nodetest.Cluster, name string, o sdk.CreateOptions) meta.ShardID {
	c.T.Helper()
	client := c.Any().SDK()
	if _, err := client.CreateNamespace(c.T.Context(), "n", nil, "once"); err != nil {
		c.T.Fatal(err)
	}
	st, err := client.CreateStream(c.T.Context(), "n/"+name, o)
	if err != nil {
		c.T.Fatal(err)
	}
	id := meta.ShardID{Stream: meta.StreamName{Namespace: "n", Name: name}, Incarnation: meta.Incarnation(st.GetIncarnation())}
	c.Append(id, "first")
	return id
}

// wantInCatalog looks at the catalog itself, because a request would delete an expired stream.
func wantInCatalog(c *nodetest.Cluster, id meta.ShardID, want bool) {
	c.T.Helper()
	if _, err := c.Nodes[0].Catalog.Stream(c.T.Context(), id.Stream); (err == nil) != want {
		c.T.Errorf("stream %s in the catalog: error %v, want it present: %v", id.Stream, err, want)
	}
}

// awaitExpiry waits until a stream has left the catalog without a request.
func awaitExpiry(c *nodetest.Cluster, id meta.ShardID) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("stream %s has expired", id.Stream), func() bool {
		_, err := c.Any().Catalog.Stream(c.T.Context(), id.Stream)
		return err != nil
	})
	c.Settle()
}

func TestEveryKindOfUseKeepsAStreamWithATTL(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		const ttl = 3 * time.Second
		ctx, client := c.Context(), c.SDK(sdk.Options{})
		ids := map[string]meta.ShardID{}
		for _, name := range []string{"appended", "produced", "read", "followed", "fetched", "described"} {
			ids[name] = createExpiring(c, name, sdk.CreateOptions{TTL: ttl})
		}
		following, stop := context.WithCancel(ctx)
		defer stop()
		go func() {
			for range client.Read(following, "n/followed", sdk.FromStart(), sdk.Follow()) {
			}
		}()
		producer, fetcher := client.Producer("n/produced", sdk.ProducerOptions{}), c.Leader(ids["fetched"]).API.NewFetcher(recordapi.FetcherOptions{})
		defer fetcher.Close()
		for range 10 {
			_, appended := client.Append(ctx, "n/appended", []sdk.Record{{}})
			_, produced := producer.Append(ctx, sdk.Record{})
			_, read := c.Nodes[1].API.Records.Read(ctx, api.Caller{}, recordapi.ReadRequest{ShardRef: api.ShardRef{Stream: api.StreamRef{Name: "n/read"}}})
			fetcher.Fetch(ctx, api.Caller{}, recordapi.FetchRequest{Namespace: "n", Shards: []recordapi.FetchShard{{Stream: "fetched", MaxBytes: 1 << 20}}, MaxBytes: 1 << 20})
			if err := errors.Join(appended, produced, read); err != nil {
				t.Fatal(err)
			}
			_, _ = client.GetStream(ctx, "n/described") // These three fail once the stream has expired.
			_, _ = client.Queue("n/described", "g").Describe(ctx)
			_, _ = client.CheckTail(ctx, sdk.Shard{Stream: "n/described"})
			time.Sleep(2 * time.Second)
		}
		for name, id := range ids {
			wantInCatalog(c, id, name != "described")
		}
		stop()
		c.Advance(3 * ttl)
		for _, id := range ids {
			wantInCatalog(c, id, false)
		}
	})
}

func TestAStreamIsGoneAtItsDeadlineAndItsSuccessorStays(t *testing.T) {
	options := nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=10s"}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx, deadline := t.Context(), time.Now().Add(10*time.Second)
		replaced, read := createExpiring(c, "replaced", sdk.CreateOptions{ExpiresAt: deadline}), createExpiring(c, "read", sdk.CreateOptions{ExpiresAt: deadline})
		sleeper := createExpiring(c, "sleeper", sdk.CreateOptions{TTL: time.Minute})
		time.Sleep(time.Until(deadline) - time.Second)
		for _, want := range []error{nil, sdk.ErrStreamDeleted} {
			for _, n := range c.Nodes {
				if _, err := n.SDK().CheckTail(ctx, sdk.Shard{Stream: "n/read"}); !errors.Is(err, want) {
					t.Errorf("CheckTail on broker %s = %v, want %v", n.ID, err, want)
				}
			}
			time.Sleep(time.Until(deadline))
		}
		createExpiring(c, "replaced", sdk.CreateOptions{})
		c.AwaitHibernation(sleeper)
		awaitExpiry(c, sleeper)
		wantInCatalog(c, read, false)
		wantInCatalog(c, replaced, true)
	})
}

func TestAClockThatJumpsExpiresNoStream(t *testing.T) {
	var jump atomic.Int64
	options := nodetest.Options{Brokers: 3, Tune: nodetest.ShiftedClocks(&jump)}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ids := []meta.ShardID{createExpiring(c, "a", sdk.CreateOptions{TTL: time.Hour}), createExpiring(c, "b", sdk.CreateOptions{ExpiresAt: time.Now().Add(time.Hour)})}
		jump.Store(int64(48 * time.Hour))
		for range nodetest.Sized(3, 2) {
			for _, id := range ids {
				if _, err := c.Nodes[0].SDK().GetStream(t.Context(), id.Stream.String()); err != nil {
					t.Error(err)
				}
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestAWaitingReceiveKeepsAStreamWithATTL(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := createExpiring(c, "s", sdk.CreateOptions{TTL: 10 * time.Second})
		r := queueapi.ReceiveRequest{QueueRef: queueapi.QueueRef{Stream: api.StreamRef{Name: "n/s"}, Group: "g"}, Wait: 20 * time.Second}
		for _, want := range []int{1, 0} {
			if got, err := c.Nodes[0].API.Queues.Receive(t.Context(), api.Caller{}, r); err != nil || len(got.Deliveries) != want {
				t.Fatalf("Receive = %d records, %v, want %d", len(got.Deliveries), err, want)
			}
		}
		wantInCatalog(c, id, true)
	})
}

// Half a minute is too little for any broker to doubt its clock.
func TestAStreamInUseOutlivesABrokerWhoseClockIsAhead(t *testing.T) {
	tune := func(n *nodetest.Node, o *node.Options) {
		if n.ID == "a" {
			o.Now = func() time.Time { return time.Now().Add(30 * time.Second) }
		}
	}
	options := nodetest.Options{Brokers: 3, Tune: tune}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		time.Sleep(30 * time.Second) // The brokers report their clocks to each other.
		ctx, slow := t.Context(), c.Nodes[1].API
		st, err := slow.Streams.Create(ctx, api.Caller{}, streamapi.CreateStreamRequest{Name: "n/s", TTL: 10 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		for range 10 {
			time.Sleep(3 * time.Second)
			if _, err := slow.Records.Read(ctx, api.Caller{}, recordapi.ReadRequest{ShardRef: api.ShardRef{Stream: api.StreamRef{Name: "n/s"}}}); err != nil {
				t.Fatal(err)
			}
		}
		awaitExpiry(c, st.Shard(0))
	})
}

func TestASlowReadSessionAndALongFetchKeepAStreamWithATTL(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		const ttl = 3 * time.Second
		ctx, id := t.Context(), createExpiring(c, "s", sdk.CreateOptions{TTL: ttl})
		service := c.Leader(id).API
		var r recordapi.ReadSessionRequest
		r.Stream.Name, r.Start.Origin = "n/s", recordapi.FromStart
		if err := service.Records.ReadSession(ctx, api.Caller{}, r, func(*recordapi.Page, bool) error { time.Sleep(5 * ttl); return nil }); err != nil {
			t.Fatalf("a session whose client takes 5 TTLs for a page: %v", err)
		}
		fetcher := service.NewFetcher(recordapi.FetcherOptions{})
		defer fetcher.Close()
		for end := time.Now().Add(5 * ttl); time.Now().Before(end); {
			shards := []recordapi.FetchShard{{Stream: "s", Offset: 1, MaxBytes: 1 << 20}}
			got := fetcher.Fetch(ctx, api.Caller{}, recordapi.FetchRequest{Namespace: "n", Shards: shards, MinBytes: 1, MaxBytes: 1 << 20, Wait: 5 * ttl})
			if err := got.Shards[0].Err; err != nil {
				t.Fatalf("a fetch that may wait for 5 TTLs: %v", err)
			}
		}
		wantInCatalog(c, id, true)
	})
}

// answers is the sink of an append session.
type answers chan error

func (a answers) Answer(_ recordapi.AppendResult, err error) { a <- err }
func (a answers) End(error)                                  {}

// eagerBacklog holds any batch at once.
type eagerBacklog struct{}

func (eagerBacklog) Hold(context.Context, []byte) error { return nil }
func (eagerBacklog) Release([]byte)                     {}
func (eagerBacklog) Go(f func())                        { go f() }

// The shards have one replica each, so the broker that is cut off stays their leader.
func TestABrokerThatCannotRenewATTLAcknowledgesNoRecordThatWouldExpireEarly(t *testing.T) {
	var lost [3]atomic.Bool
	tune := func(n *nodetest.Node, o *node.Options) { o.KV = lostKV{o.KV.(node.CatalogStore), &lost[n.ID[0]-'a']} }
	options := nodetest.Options{Brokers: 3, Flags: []string{"--replicas=1"}, Tune: tune}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		const ttl = 10 * time.Second
		ctx, p, ref := t.Context(), api.Caller{}, api.StreamRef{Name: "n/s"}
		id := c.CreateWith(&varvev1.CreateStreamRequest{
			Stream: "n/s", Ttl: durationpb.New(ttl), Settings: &varvev1.StreamSettings{Compact: new(true)},
		})[0]
		record := func() []byte { return nodetest.Encode(t, batch.None, batch.Record{Key: []byte("k")}) }
		c.AppendBatch(id, record())
		leader := slices.Index(c.Nodes, c.Leader(id))
		service, answered := c.Nodes[leader].API, make(answers, 1)
		session, err := service.Records.OpenAppendSession(ctx, p, recordapi.AppendSessionRequest{ShardRef: api.ShardRef{Stream: ref}}, answered)
		if err != nil {
			t.Fatal(err)
		}
		defer session.Stop(nil)
		answer := func(err error) error {
			if err != nil {
				return err
			}
			return <-answered
		}
		appendThrough := func(service *facade.Service) error {
			_, err := service.Records.Append(ctx, p, recordapi.AppendRequest{Stream: ref, Batch: record()})
			return err
		}
		wantAll := func(want error) {
			t.Helper()
			_, put := service.Tables.Execute(ctx, p, tableapi.KeysRequest{Table: ref, Ops: []tableapi.KeyOp{{Kind: tableapi.KeyOpKind(varvev1.KeyOperationKind_KEY_OPERATION_KIND_PUT), Key: []byte("k"), Value: []byte("v")}}})
			results := map[string]error{"put": put, "append": appendThrough(service)}
			results["session"] = answer(session.Submit(ctx, record(), nil))
			results["link"] = answer(session.Enqueue(ctx, record(), eagerBacklog{}))
			submit := recordapi.SubmitRequest{ShardRef: api.ShardRef{Stream: ref}, Batch: record(), Ack: recordapi.AckQuorum}
			_, err := service.Records.Submit(ctx, p, submit, func(_ recordapi.SubmitResult, err error) { answered <- err })
			results["Kafka"] = answer(err)
			for how, err := range results {
				if !errors.Is(err, want) || err != nil && api.IsOutcomeUnknown(err) {
					t.Errorf("%s = %v, want %v", how, err, want)
				}
			}
		}
		wantAll(nil)

		lost[leader].Store(true)
		time.Sleep(2 * time.Second)
		wantAll(meta.ErrUnavailable)
		if _, err := service.Records.Read(ctx, p, recordapi.ReadRequest{ShardRef: api.ShardRef{Stream: ref}}); err != nil {
			t.Errorf("a read: %v", err)
		}

		other := (leader + 1) % 3
		lost[leader].Store(false)
		lost[other].Store(true)
		time.Sleep(2 * time.Second)
		wantAll(nil)
		if err := appendThrough(c.Nodes[other].API); err != nil {
			t.Errorf("an append through another broker that is cut off = %v, want it forwarded", err)
		}
	})
}

// lostKV is a catalog that renews no lease and commits nothing while it is lost.
type lostKV struct {
	node.CatalogStore
	lost *atomic.Bool
}

func (k lostKV) KeepAlive(ctx context.Context, lease kvstore.LeaseID) error {
	if k.lost.Load() {
		return meta.ErrUnavailable
	}
	return k.CatalogStore.KeepAlive(ctx, lease)
}

func (k lostKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if k.lost.Load() {
		return kvstore.Result{}, meta.ErrUnavailable
	}
	return k.CatalogStore.Commit(ctx, t)
}
