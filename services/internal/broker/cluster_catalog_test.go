package broker_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// cuts say which nodes have lost touch with the catalog.
type cuts []atomic.Bool

func newCuts(nodes int) cuts { return make(cuts, nodes) }

// wrap is the [nodetest.Tune] that applies the cuts.
func (w cuts) wrap(n *nodetest.Node, o *node.Options) {
	nodetest.WrapCatalog(func(_ *nodetest.Node, kv kvstore.KV) kvstore.KV { return cutKV{kv, &w[index(n)]} })(n, o)
}

func (w cuts) set(c *nodetest.Cluster, n *nodetest.Node, away bool) {
	w[slices.Index(c.Nodes, n)].Store(away)
}

// lateRows answers one transaction on a shard's row with "unknown", and carries it out
// when it is told to.
type lateRows struct {
	kvstore.KV
	armed atomic.Bool
	mu    sync.Mutex
	late  []kvstore.Transaction
}

func (l *lateRows) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if slices.ContainsFunc(t.Then, func(o kvstore.Op) bool { return strings.HasPrefix(o.Key, "shards/") }) && l.armed.Swap(false) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.late = append(l.late, t)
		return kvstore.Result{}, meta.Errorf(meta.ErrUnknown, "the answer was lost")
	}
	return l.KV.Commit(ctx, t)
}

// land reports whether a transaction was carried out.
func (l *lateRows) land(ctx context.Context) (applied bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.late {
		r, err := l.KV.Commit(ctx, t)
		applied = applied || err == nil && r.Applied
	}
	l.late = nil
	return applied
}

// four is a shard on three of four brokers.
type four struct {
	*nodetest.Cluster
	id                          meta.ShardID
	row                         catalog.ShardRow
	leader, leaves, lags, joins *nodetest.Node
	next                        []meta.Member // joins in the place of leaves
}

func newFour(t *testing.T, o nodetest.Options, tunes ...nodetest.Tune) *four {
	t.Helper()
	o.Brokers = 4
	f := &four{Cluster: nodetest.Start(t, o.With(tunes...))}
	f.id = f.Nodes[0].Create("logs/app")
	f.Nodes.Append(f.id, "0")
	f.leader = f.Leader(f.id)
	brokertest.AwaitReplicas(f.Cluster, time.Second, f.id)
	var err error
	if f.row, err = f.leader.Catalog.Shard(t.Context(), f.id); err != nil {
		t.Fatal(err)
	}
	for _, n := range f.Nodes {
		switch _, member := f.row.Member(n.ID); {
		case !member:
			f.joins = n
		case n == f.leader:
		case f.leaves == nil:
			f.leaves = n
		default:
			f.lags = n
		}
	}
	for _, n := range []*nodetest.Node{f.leader, f.lags, f.joins} {
		m, _ := n.Broker.Identity()
		f.next = append(f.next, m)
	}
	return f
}

// kept wants a record to be there, whoever leads by now.
func (f *four) kept(asked nodetest.Nodes, value string) error {
	if got := asked.Read(f.id, 0); !slices.Contains(got, value) {
		return fmt.Errorf("%q was acknowledged; there is %q", value, got)
	}
	return nil
}

// staleController grants an epoch by a row that was read before the members changed.
func staleController(t *testing.T, twins catalog.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		var boxes inboxes
		f := newFour(t, nodetest.Options{Tune: brokertest.MutatedCatalog(twins)}, boxes.wrap, withoutMover)
		boxes.of(f.lags).hold(f.leader) // The messages are never released.
		if failed := f.leader.Broker.Move(f.Context(), f.id, f.next); failed != nil {
			t.Fatal(failed)
		}
		f.Nodes.Append(f.id, "1") // the leader and the newcomer have it
		f.leader.Kill()

		f.Cut(f.joins, f.lags)
		old, boot := f.leaves.Broker.Identity()
		_, failed := f.leaves.Catalog.Shards().Grant(t.Context(), f.row, old, boot, nil)
		t.Logf("the old reading's grant: %v", failed)
		time.Sleep(5 * time.Second)
		f.Heal(f.joins, f.lags)
		err = f.kept(f.Nodes, "1")
	})
	return err
}

// Rows: E25, B124
func TestE25_AGrantByAnOldReading(t *testing.T) {
	if err := staleController(t, catalog.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return staleController(t, catalog.Twins{GrantUnguarded: true}) })
}

// fromRegistrations grants an epoch while a member's broker runs with an empty disk.
func fromRegistrations(t *testing.T, twins catalog.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Tune: brokertest.MutatedCatalog(twins)})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		leader, wiped, lacks := roles(t, c, id)
		cut(c, lacks, true)
		c.Nodes.Append(id, "1")
		wiped.Kill()
		leader.Kill()
		wiped.StartOn(vfstest.NewMem(79))
		cut(c, lacks, false)
		if soon(c.Nodes, id, "2") == nil {
			err = fmt.Errorf("it goes on without the last record: %q", c.Nodes.Read(id, 0))
			return
		}
		leader.Start()
		c.Nodes.Append(id, "3")
		if got := c.Nodes.Read(id, 0); got[1] != "1" {
			t.Errorf("%q", got)
		}
	})
	return err
}

// Rows: E25, D11
func TestE25_MembersAreNotRegistrations(t *testing.T) {
	if err := fromRegistrations(t, catalog.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return fromRegistrations(t, catalog.Twins{GrantFromRegistrations: true}) })
}

// lateChange loses the answer to a change of members, which is carried out much later, if
// its comparisons allow it.
func lateChange(t *testing.T, twins catalog.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		rows := make([]*lateRows, 4)
		f := newFour(t, nodetest.Options{Tune: brokertest.MutatedCatalog(twins)}, nodetest.WrapCatalog(func(n *nodetest.Node, kv kvstore.KV) kvstore.KV {
			rows[index(n)] = &lateRows{KV: kv}
			return rows[index(n)]
		}))
		cut(f.Cluster, f.lags, true)
		kv := rows[slices.Index(f.Nodes, f.leader)]
		kv.armed.Store(true)
		failed := f.leader.Broker.Move(f.Context(), f.id, f.next)
		t.Logf("the change: %v", failed)
		f.Nodes.Append(f.id, "1") // by whichever set holds now
		cut(f.Cluster, f.leader, true)
		t.Logf("it landed late: %t", kv.land(t.Context()))
		f.Heal(f.lags, f.leaves)
		f.Heal(f.lags, f.joins)
		time.Sleep(5 * time.Second)
		err = f.kept(f.Nodes.Without(f.leader), "1")
	})
	return err
}

// Rows: E26, E23
func TestE26_AChangeThatLandsLate(t *testing.T) {
	if err := lateChange(t, catalog.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return lateChange(t, catalog.Twins{AbortOnRead: true}) })
}

// oldKV shows one broker an older catalog, as a member of the store does that came back
// from a damaged or outdated copy of its own, and takes nothing from it.
type oldKV struct {
	kvstore.KV
	old  *memkv.Store
	show atomic.Bool
	// catchingUp keeps writes out a moment longer, so that none is applied that was prepared from old rows.
	catchingUp atomic.Bool
}

func (o *oldKV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if o.show.Load() {
		return o.old.Get(ctx, key)
	}
	return o.KV.Get(ctx, key)
}

func (o *oldKV) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if o.show.Load() {
		return o.old.Range(ctx, r)
	}
	return o.KV.Range(ctx, r)
}

func (o *oldKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if o.show.Load() || o.catchingUp.Load() {
		return kvstore.Result{}, meta.Errorf(meta.ErrUnavailable, "no quorum")
	}
	return o.KV.Commit(ctx, t)
}

// One broker sees a catalog in which the stream does not exist yet, also at a start. It
// throws nothing away, and is needed later.
//
// Rows: N4, B130, B126
func TestB130_ABrokerWithAnOlderCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		views := make([]*oldKV, 3)
		c := trio(t, nodetest.Options{}, nodetest.WrapCatalog(func(n *nodetest.Node, kv kvstore.KV) kvstore.KV {
			views[index(n)] = &oldKV{KV: kv, old: memkv.New(memkv.Options{})}
			return views[index(n)]
		}))
		older := c.KV.Backup()
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		_, astray, third := roles(t, c, id)
		view := views[slices.Index(c.Nodes, astray)]
		view.old.Rewind(older)
		had := heldIn(astray, id)
		view.show.Store(true)
		c.KV.DropWatches()
		time.Sleep(20 * time.Minute)
		c.Nodes.Without(astray).Append(id, "1") // That broker may answer that the stream does not exist.
		if held := heldIn(astray, id); held < had || had == 0 {
			t.Errorf("it had %d bytes of the stream, and has %d", had, held)
		}
		view.catchingUp.Store(true)
		view.show.Store(false)
		c.KV.DropWatches()
		time.Sleep(15 * time.Second)
		view.catchingUp.Store(false)
		time.Sleep(time.Minute)
		third.Kill()
		c.Nodes.Append(id, "2")
		want(t, c.Nodes.Read(id, 0), "0", "1", "2")
	})
}

// A stream of as many shards as there may be is made, used and deleted at once.
//
// Rows: B128, N8
func TestB128_ManyShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{})
		c.Nodes[0].Create("logs/other")
		name := meta.StreamName{Namespace: "logs", Name: "wide"}
		row, _, err := c.Nodes[0].Catalog.Streams().Create(t.Context(), catalog.CreateStream{Name: name, Shards: 64})
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint32(64) {
			c.Nodes.Append(row.Shard(i), fmt.Sprint(i))
		}
		for i := range uint32(64) {
			want(t, c.Nodes.Read(row.Shard(i), 0), fmt.Sprint(i))
		}
		c.Nodes[0].Delete(row.Shard(0))
		time.Sleep(time.Second)
		for _, n := range c.Nodes {
			if held := n.Broker.Held(name); held != nil {
				t.Errorf("node %s holds %d shards of the deleted stream", n.ID, len(held))
			}
		}
	})
}
