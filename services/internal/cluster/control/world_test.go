package control_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

// lease is how long a broker's registration outlives it.
const lease = 3 * time.Second

// world is a cluster of brokers that do nothing but be registered. It lives in a
// synctest bubble.
type world struct {
	t        *testing.T
	kv       *memkv.Store
	calls    *counted
	cat      *catalog.Catalog
	opt      control.Options
	boots    meta.BootNonce
	sessions map[meta.BrokerID]*catalog.Session // The last one of each broker.
	tasks    sync.WaitGroup
}

// node is one broker's process.
type node struct {
	w       *world
	row     catalog.BrokerRow
	session *catalog.Session
	stop    context.CancelFunc // ends the process without a word
}

func newWorld(t *testing.T, opt control.Options) *world {
	kv := memkv.New(memkv.Options{})
	w := &world{sessions: map[meta.BrokerID]*catalog.Session{}, t: t, kv: kv, calls: &counted{KV: kv}, opt: opt}
	if _, err := catalog.Initialize(t.Context(), kv, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1, Level: catalog.Level}); err != nil {
		t.Fatal(err)
	}
	w.cat = w.open(w.calls, catalog.Twins{})
	if _, err := w.cat.Namespaces().Create(t.Context(), "logs", catalog.NamespaceConfig{}, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		w.tasks.Wait()
		kv.Close()
	})
	return w
}

func (w *world) open(kv kvstore.KV, twins catalog.Twins) *catalog.Catalog {
	cat, err := catalog.Open(w.t.Context(), kv, catalog.Options{Twins: twins})
	if err != nil {
		w.t.Fatal(err)
	}
	return cat
}

func (w *world) every(ctx context.Context, d time.Duration, do func()) {
	w.tasks.Go(func() {
		ticker := time.NewTicker(d)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				do()
			}
		}
	})
}

// start registers a broker, a new boot each time, and keeps its lease alive.
func (w *world) start(row catalog.BrokerRow) *node {
	w.t.Helper()
	w.boots++
	row.Boot, row.Start = w.boots, uint64(w.boots)
	if old := w.sessions[row.ID]; old != nil && old.Row.Storage != row.Storage {
		// Another data directory gets the name only after the registration has ended. The test does not wait for the lease.
		if err := old.End(w.t.Context()); err != nil {
			w.t.Fatal(err)
		}
	}
	s, err := w.cat.Brokers().Register(w.t.Context(), row, lease)
	if err != nil {
		w.t.Fatal(err)
	}
	w.sessions[row.ID] = s
	ctx, cancel := context.WithCancel(context.Background())
	w.t.Cleanup(cancel)
	w.every(ctx, lease/3, func() { _ = s.Renew(ctx) })
	stop := func() {
		cancel()
		// The store does not end a lease by itself. Only the lease of a stopped broker can run out.
		expiring, done := context.WithTimeout(context.Background(), 2*lease)
		w.t.Cleanup(done)
		w.every(expiring, 50*time.Millisecond, w.kv.Expire)
	}
	return &node{w: w, row: s.Row, session: s, stop: stop}
}

func (w *world) startAll(rows []catalog.BrokerRow) (nodes []*node) {
	for _, row := range rows {
		nodes = append(nodes, w.start(row))
	}
	return nodes
}

// control runs a candidate on the broker, until it stops.
func (n *node) control(cat *catalog.Catalog) {
	opt := n.w.opt
	opt.Catalog, opt.Session = cat, n.session
	ctx, cancel := context.WithCancel(context.Background())
	renewing := n.stop
	n.stop = func() { cancel(); renewing() }
	n.w.t.Cleanup(cancel)
	controller := control.New(opt)
	n.w.tasks.Go(func() {
		if err := controller.Run(ctx); err != nil && !errors.Is(err, kvstore.ErrLease) {
			n.w.t.Errorf("controller on %s: %v", n.row.ID, err)
		}
	})
}

// drain says whether the broker is about to go.
func (n *node) drain(going bool) {
	n.w.t.Helper()
	if _, err := n.w.cat.Brokers().Drain(n.w.t.Context(), n.row.ID, going); err != nil {
		n.w.t.Fatal(err)
	}
}

// serve creates shards, placed and led as a broker does it at their first use.
func (w *world) serve(shards, copies int) {
	w.t.Helper()
	brokers, err := w.cat.Brokers().List(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	for i := 0; shards > 0; i++ {
		n := min(shards, meta.MaxShards)
		s, _, err := w.cat.Streams().Create(w.t.Context(), catalog.CreateStream{Name: meta.StreamName{Namespace: "logs", Name: fmt.Sprintf("s%d", i)}, Shards: uint32(n)})
		if err != nil {
			w.t.Fatal(err)
		}
		rows, err := w.cat.Shards().Of(w.t.Context(), s)
		if err != nil {
			w.t.Fatal(err)
		}
		for _, row := range rows {
			ms := control.Place(row.ID, brokers, copies)
			leader := brokers[slices.IndexFunc(brokers, func(b catalog.BrokerRow) bool { return b.ID == ms[0].Broker })]
			if _, err := w.cat.Shards().Grant(w.t.Context(), row, ms[0], leader.Boot, ms); err != nil {
				w.t.Fatal(err)
			}
		}
		shards -= n
	}
}

// rows lists every shard's row.
func (w *world) rows() []catalog.ShardRow {
	w.t.Helper()
	rows, _, more, err := w.cat.Shards().List(w.t.Context(), nil, 0, 0)
	if err != nil || more {
		w.t.Fatal(err, more)
	}
	return rows
}

func find(nodes []*node, id meta.BrokerID) *node {
	return nodes[slices.IndexFunc(nodes, func(n *node) bool { return n.row.ID == id })]
}

// led are the rows whose leader is that broker.
func led(rows []catalog.ShardRow, by *node) (all []catalog.ShardRow) {
	for _, row := range rows {
		if row.Leader.Broker == by.row.ID {
			all = append(all, row)
		}
	}
	return all
}

// counted counts what is asked of a store.
type counted struct {
	kvstore.KV
	commits, reads atomic.Int64
}

func (c *counted) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	c.reads.Add(1)
	return c.KV.Get(ctx, key)
}

func (c *counted) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	c.reads.Add(1)
	return c.KV.Range(ctx, r)
}

func (c *counted) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	c.commits.Add(1)
	return c.KV.Commit(ctx, t)
}

// mover changes members as a leader does it, without any data to copy.
type mover struct {
	cat    *catalog.Catalog
	moves  atomic.Int64
	refuse atomic.Bool
}

func (m *mover) Move(ctx context.Context, leader catalog.BrokerRow, id meta.ShardID, members []meta.Member) error {
	m.moves.Add(1)
	if m.refuse.Load() {
		return meta.Errorf(meta.ErrUnavailable, "the newcomer is behind")
	}
	row, err := m.cat.Shard(ctx, id)
	if err != nil {
		return err
	}
	by := meta.Member{Broker: leader.ID, Storage: leader.Storage}
	if row.Leader == by && row.Boot != leader.Boot { // its first use after a restart
		if row, err = m.cat.Shards().Grant(ctx, row, by, leader.Boot, nil); err != nil {
			return err
		}
	}
	_, err = m.cat.Shards().ChangeMembers(ctx, row, by, leader.Boot, members, 0)
	return err
}

// reduced returns n, or a tenth of it under -short.
func reduced(n int) int {
	if testing.Short() {
		return n / 10
	}
	return n
}
