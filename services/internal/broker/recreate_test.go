package broker_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// deafKV tells nobody of changes: whoever watches it hears of them as late as can be.
type deafKV struct{ kvstore.KV }

func (deafKV) Watch(context.Context, string, meta.Revision) kvstore.Watch { return silence{} }

type silence struct{}

func (silence) C() <-chan kvstore.Changes { return nil }
func (silence) Err() error                { return nil }
func (silence) Close()                    {}

// begins reports what of an old stream shows in the new one of its name.
func begins(n *nodetest.Node, id meta.ShardID, first []byte) error {
	values, err := n.TryRead(n.Cluster().Context(), id, 0)
	if err != nil || len(values) > 0 {
		return fmt.Errorf("the new stream begins with %q, %v", values, err)
	}
	r, err := send(n, id, slices.Clone(first))
	if err != nil || r.Duplicate || r.First != 0 {
		return fmt.Errorf("the old producer's first batch: %+v, %v", r, err)
	}
	return nil
}

// Rows: N1. A stream is deleted and created again by others, and this broker has not
// heard of it when the new one is used.
func TestN1_TwinStateByName(t *testing.T) {
	run := func(twins broker.Twins) error {
		deaf := &deafKV{}
		c := nodetest.Start(t, nodetest.Options{}.With(intercept(deaf, &deaf.KV), brokertest.Mutated(twins)))
		n := c.Nodes[0]
		old, p := n.Create("logs/app"), producer(5)
		first := p.next("old")
		mustSend(t, n, old, slices.Clone(first))
		if _, err := n.Catalog.Streams().Delete(c.Context(), old.Stream, 0); err != nil {
			t.Fatal(err)
		}
		return begins(n, n.Create("logs/app"), first)
	}
	if err := run(broker.Twins{}); err != nil {
		t.Fatal(err)
	}
	caught(t, run(broker.Twins{StateByName: true}))
}

// Rows: N2. An older catalog is put back, of a time when a stream was not created
// yet; its data are still here when the name is used again.
func TestN2_TwinRevisionNotClock(t *testing.T) {
	run := func(twins catalog.Twins) (err error) {
		synctest.Test(t, func(t *testing.T) {
			kv := memkv.New(memkv.Options{})
			n := nodetest.StartNode(t, nodetest.Options{KV: kv}.With(
				brokertest.MutatedCatalog(twins),
				brokertest.Mutated(broker.Twins{TrustRewound: true}),
			))
			n.Create("logs/other")
			synctest.Wait() // The journal's writes would otherwise precede only the first creation.
			older := kv.Backup()
			old, p := n.Create("logs/app"), producer(5)
			first := p.next("old")
			mustSend(t, n, old, slices.Clone(first))
			time.Sleep(time.Millisecond) // The second creation needs a later time.
			kv.Rewind(older)
			err = begins(n, n.Create("logs/app"), first)
		})
		return err
	}
	if err := run(catalog.Twins{}); err != nil {
		t.Fatal(err)
	}
	// The mutation shows only if both creations get the same revision, and the broker's own writes
	// to the catalog can come in between.
	var err error
	for attempt := 0; attempt < 10 && err == nil; attempt++ {
		err = run(catalog.Twins{RevisionNotClock: true})
	}
	caught(t, err)
}

// caught wants the one run of a twin to have gone wrong.
func caught(t *testing.T, err error) {
	t.Helper()
	if err == nil {
		t.Fatal("not caught")
	}
	t.Logf("caught by the first run: %v", err)
}

// caughtInSomeRun wants a mutation of a cluster to go wrong in one of several runs. The brokers'
// goroutines run in any order, and a few orders hide the damage. For example, the controller's grant
// can come last and repair a row.
func caughtInSomeRun(t *testing.T, run func() error) {
	t.Helper()
	for i := range 10 {
		if err := run(); err != nil {
			t.Logf("caught by run %d: %v", i+1, err)
			return
		}
	}
	t.Fatal("not caught in 10 runs")
}

// sleeper runs a node over a delete and a recreate that happen while it is down, and
// reports what it keeps of the old incarnation.
func sleeper(t *testing.T, twins broker.Twins) error {
	var mutations broker.Twins
	n := nodetest.StartNode(t, nodetest.Options{Tune: nodetest.TuneBroker(func(o *broker.Options) { o.Twins = mutations })})
	old := n.Create("logs/app")
	n.Append(old, "old")
	stops["killed"](n)
	n.Start() // the entries are replayed
	cat := openCatalog(n.Cluster())
	n.Kill()
	if _, err := cat.Streams().Delete(context.Background(), old.Stream, 0); err != nil {
		t.Fatal(err)
	}
	row, _, err := cat.Streams().Create(t.Context(), catalog.CreateStream{Name: old.Stream, Shards: 1})
	n.Cluster().Must(err)
	id := row.Shard(0)
	mutations = twins
	n.Start()
	want(t, n.Read(id, 0))
	n.Append(id, "new")
	if tail := heldIn(n, old); tail > 0 {
		return fmt.Errorf("the log keeps %d bytes of the deleted stream", tail)
	}
	if d := n.Broker.Held(old.Stream); len(d) != 1 {
		return fmt.Errorf("it holds %v", d)
	}
	stops["killed"](n)
	n.Start()
	want(t, n.Read(id, 0), "new")
	return nil
}

func heldIn(n *nodetest.Node, id meta.ShardID) int64 {
	for _, tail := range n.Broker.Log().Tails() {
		if tail.ID == id {
			return tail.Bytes
		}
	}
	return 0
}

func TestN6_TombstonesBeforeShards(t *testing.T) {
	if err := sleeper(t, broker.Twins{}); err != nil {
		t.Fatal(err)
	}
}

func TestN6_TwinOpenFirst(t *testing.T) { caught(t, sleeper(t, broker.Twins{OpenFirst: true})) }
