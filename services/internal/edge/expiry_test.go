package edge_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/access"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/servicetest"
)

func (c *cluster) createExpiring(name string, o sdk.CreateOptions) meta.ShardID {
	c.t.Helper()
	st, err := c.dial("a").CreateStream(c.t.Context(), "n/"+name, o)
	if err != nil {
		c.t.Fatal(err)
	}
	id := meta.ShardID{Stream: meta.StreamName{Namespace: "n", Name: name}, Incarnation: meta.Incarnation(st.GetIncarnation())}
	c.Append(id, "first")
	return id
}

// wantInCatalog looks at the catalog itself, because a request would delete an expired stream.
func (c *cluster) wantInCatalog(id meta.ShardID, want bool) {
	c.t.Helper()
	if _, err := c.Nodes[0].Catalog.Stream(c.t.Context(), id.Stream); (err == nil) != want {
		c.t.Errorf("stream %s in the catalog: error %v, want it present: %v", id.Stream, err, want)
	}
}

func TestEveryKindOfUseKeepsAStreamWithATTL(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		const ttl = 3 * time.Second
		ctx, client := growthContext(t), c.dial(allBrokers)
		ids := map[string]meta.ShardID{}
		for _, name := range []string{"appended", "produced", "read", "followed", "fetched", "described"} {
			ids[name] = c.createExpiring(name, sdk.CreateOptions{TTL: ttl})
		}
		following, stop := context.WithCancel(ctx)
		defer stop()
		go func() { _, _ = followed(following, client, "n/followed") }()
		producer, fetcher := client.Producer("n/produced", sdk.ProducerOptions{}), c.edges[c.Leader(ids["fetched"])].api.NewFetcher(api.FetcherOptions{})
		defer fetcher.Close()
		for range 10 {
			_, appended := client.Append(ctx, "n/appended", []sdk.Record{{}})
			_, produced := producer.Append(ctx, sdk.Record{})
			_, read := c.edges[c.Nodes[1]].api.Records.Read(ctx, access.Principal{}, api.ReadRequest{ShardRef: api.ShardRef{Stream: api.StreamRef{Name: "n/read"}}})
			fetcher.Fetch(ctx, access.Principal{}, api.FetchRequest{Namespace: "n", Shards: []api.FetchShard{{Stream: "fetched", MaxBytes: 1 << 20}}, MaxBytes: 1 << 20})
			if err := errors.Join(appended, produced, read); err != nil {
				t.Fatal(err)
			}
			_, _ = client.GetStream(ctx, "n/described") // These three fail once the stream has expired.
			_, _ = client.Queue("n/described", "g").Describe(ctx)
			_, _ = client.CheckTail(ctx, sdk.Shard{Stream: "n/described"})
			time.Sleep(2 * time.Second)
		}
		for name, id := range ids {
			c.wantInCatalog(id, name != "described")
		}
		stop()
		time.Sleep(3 * ttl)
		for _, id := range ids {
			c.wantInCatalog(id, false)
		}
	})
}

func TestAStreamIsGoneAtItsDeadlineAndItsSuccessorStays(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		ctx, deadline := t.Context(), time.Now().Add(time.Minute)
		replaced, read := c.createExpiring("replaced", sdk.CreateOptions{ExpiresAt: deadline}), c.createExpiring("read", sdk.CreateOptions{ExpiresAt: deadline})
		sleeper := c.createExpiring("sleeper", sdk.CreateOptions{TTL: 20 * time.Minute})
		time.Sleep(time.Until(deadline) - time.Second)
		for _, want := range []error{nil, sdk.ErrStreamDeleted} {
			for _, n := range c.Nodes {
				if _, err := c.dial(string(n.ID)).CheckTail(ctx, sdk.Shard{Stream: "n/read"}); !errors.Is(err, want) {
					t.Errorf("CheckTail on broker %s = %v, want %v", n.ID, err, want)
				}
			}
			time.Sleep(time.Until(deadline))
		}
		c.createExpiring("replaced", sdk.CreateOptions{})
		time.Sleep(10 * time.Minute)
		c.wantHibernating(sleeper)
		time.Sleep(12 * time.Minute)
		c.wantInCatalog(sleeper, false)
		c.wantInCatalog(read, false)
		c.wantInCatalog(replaced, true)
	}, hibernatesAfterAMinute)
}

func TestAClockThatJumpsExpiresNoStream(t *testing.T) {
	var jump atomic.Int64
	groupCluster(t, func(t *testing.T, c *cluster) {
		ids := []meta.ShardID{c.createExpiring("a", sdk.CreateOptions{TTL: time.Hour}), c.createExpiring("b", sdk.CreateOptions{ExpiresAt: time.Now().Add(time.Hour)})}
		jump.Store(int64(48 * time.Hour))
		for range 3 {
			for _, id := range ids {
				if _, err := c.dial("a").GetStream(t.Context(), id.Stream.String()); err != nil {
					t.Error(err)
				}
			}
			time.Sleep(time.Minute)
		}
	}, func(_ int, o *servicetest.Options) {
		o.Now = func() time.Time { return time.Now().Add(time.Duration(jump.Load())) }
	})
}

func TestAWaitingReceiveKeepsAStreamWithATTL(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		id := c.createExpiring("s", sdk.CreateOptions{TTL: 10 * time.Second})
		r := api.ReceiveRequest{QueueRef: api.QueueRef{Stream: api.StreamRef{Name: "n/s"}, Group: "g"}, Wait: 20 * time.Second}
		for _, want := range []int{1, 0} {
			if got, err := c.edges[c.Nodes[0]].api.Queues.Receive(t.Context(), access.Principal{}, r); err != nil || len(got.Deliveries) != want {
				t.Fatalf("Receive = %d records, %v, want %d", len(got.Deliveries), err, want)
			}
		}
		c.wantInCatalog(id, true)
	})
}

// Half a minute is too little for any broker to doubt its clock.
func TestAStreamInUseOutlivesABrokerWhoseClockIsAhead(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		time.Sleep(30 * time.Second) // The brokers report their clocks to each other.
		ctx, slow := t.Context(), c.edges[c.Nodes[1]].api
		st, err := slow.Streams.Create(ctx, access.Principal{}, api.CreateStreamRequest{Name: "n/s", TTL: 10 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		for range 10 {
			time.Sleep(3 * time.Second)
			if _, err := slow.Records.Read(ctx, access.Principal{}, api.ReadRequest{ShardRef: api.ShardRef{Stream: api.StreamRef{Name: "n/s"}}}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * time.Minute)
		c.wantInCatalog(st.Shard(0), false)
	}, func(i int, o *servicetest.Options) {
		if i == 0 {
			o.Now = func() time.Time { return time.Now().Add(30 * time.Second) }
		}
	})
}

func TestASlowReadSessionAndALongFetchKeepAStreamWithATTL(t *testing.T) {
	groupCluster(t, func(t *testing.T, c *cluster) {
		const ttl = 3 * time.Second
		ctx, id := t.Context(), c.createExpiring("s", sdk.CreateOptions{TTL: ttl})
		service := c.edges[c.Leader(id)].api
		var r api.ReadSessionRequest
		r.Stream.Name, r.Start.Origin = "n/s", api.FromStart
		if err := service.Records.ReadSession(ctx, access.Principal{}, r, func(*api.Page, bool) error { time.Sleep(5 * ttl); return nil }); err != nil {
			t.Fatalf("a session whose client takes 5 TTLs for a page: %v", err)
		}
		fetcher := service.NewFetcher(api.FetcherOptions{})
		defer fetcher.Close()
		for end := time.Now().Add(5 * ttl); time.Now().Before(end); {
			shards := []api.FetchShard{{Stream: "s", Offset: 1, MaxBytes: 1 << 20}}
			got := fetcher.Fetch(ctx, access.Principal{}, api.FetchRequest{Namespace: "n", Shards: shards, MinBytes: 1, MaxBytes: 1 << 20, Wait: 5 * ttl})
			if err := got.Shards[0].Err; err != nil {
				t.Fatalf("a fetch that may wait for 5 TTLs: %v", err)
			}
		}
		c.wantInCatalog(id, true)
	})
}

// answers is the sink of an append session.
type answers chan error

func (a answers) Answer(_ api.AppendResult, err error) { a <- err }
func (a answers) End(error)                            {}

// eagerBacklog holds any batch at once.
type eagerBacklog struct{}

func (eagerBacklog) Hold(context.Context, []byte) error { return nil }
func (eagerBacklog) Release([]byte)                     {}
func (eagerBacklog) Go(f func())                        { go f() }

// The shards have one replica each, so the broker that is cut off stays their leader.
func TestABrokerThatCannotRenewATTLAcknowledgesNoRecordThatWouldExpireEarly(t *testing.T) {
	var lost [3]atomic.Bool
	groupCluster(t, func(t *testing.T, c *cluster) {
		const ttl = 10 * time.Second
		ctx, p, ref := t.Context(), access.Principal{}, api.StreamRef{Name: "n/s"}
		id := c.Nodes[0].CreateWith("n/s", catalog.StreamConfig{TTL: ttl, Compact: true})
		c.Append(id, "first")
		leader := slices.Index(c.Nodes, c.Leader(id))
		service, answered := c.edges[c.Nodes[leader]].api, make(answers, 1)
		session, err := service.Records.OpenAppendSession(ctx, p, api.AppendSessionRequest{ShardRef: api.ShardRef{Stream: ref}}, answered)
		if err != nil {
			t.Fatal(err)
		}
		defer session.Stop(nil)
		record := func() []byte {
			data, err := new(batch.Codec).Encode([]batch.Record{{Key: []byte("k")}}, batch.None, batch.NoProducer())
			if err != nil {
				t.Fatal(err)
			}
			return data
		}
		answer := func(err error) error {
			if err != nil {
				return err
			}
			return <-answered
		}
		appendThrough := func(service *api.Service) error {
			_, err := service.Records.Append(ctx, p, api.AppendRequest{Stream: ref, Batch: record()})
			return err
		}
		wantAll := func(want error) {
			t.Helper()
			_, put := service.Tables.Execute(ctx, p, api.KeysRequest{Table: ref, Ops: []api.KeyOp{{Kind: api.KeyOpKind(varvev1.KeyOperationKind_KEY_OPERATION_KIND_PUT), Key: []byte("k"), Value: []byte("v")}}})
			results := map[string]error{"put": put, "append": appendThrough(service)}
			results["session"] = answer(session.Submit(ctx, record(), nil))
			results["link"] = answer(session.Enqueue(ctx, record(), eagerBacklog{}))
			submit := api.SubmitRequest{ShardRef: api.ShardRef{Stream: ref}, Batch: record(), Ack: api.AckQuorum}
			_, err := service.Records.Submit(ctx, p, submit, func(_ api.SubmitResult, err error) { answered <- err })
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
		if _, err := service.Records.Read(ctx, p, api.ReadRequest{ShardRef: api.ShardRef{Stream: ref}}); err != nil {
			t.Errorf("a read: %v", err)
		}

		other := (leader + 1) % 3
		lost[leader].Store(false)
		lost[other].Store(true)
		time.Sleep(2 * time.Second)
		wantAll(nil)
		if err := appendThrough(c.edges[c.Nodes[other]].api); err != nil {
			t.Errorf("an append through another broker that is cut off = %v, want it forwarded", err)
		}
	}, func(i int, o *servicetest.Options) { o.KV, o.Copies = lostKV{o.KV, &lost[i]}, 1 })
}
