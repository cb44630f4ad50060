package nodetest

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

// catalogTimeout is how long etcd waits for a leader before it fails a request.
const catalogTimeout = 7 * time.Second

// KV is the store under a cluster's catalog.
type KV struct {
	*memkv.Store
	proposals atomic.Int64
	reads     rowMeter

	mu      sync.Mutex
	stopped time.Time     // When the clock of leases was stopped; zero while it runs.
	behind  time.Duration // How long it has been stopped before.
}

func newKV(store *memkv.Store) *KV {
	if store != nil {
		return &KV{Store: store}
	}
	kv := new(KV)
	kv.Store = memkv.New(memkv.Options{Now: func() time.Time {
		kv.mu.Lock()
		defer kv.mu.Unlock()
		return cmp.Or(kv.stopped, time.Now()).Add(-kv.behind)
	}})
	return kv
}

// stopClock keeps leases from expiring until resume is called.
func (kv *KV) stopClock() (resume func()) {
	kv.mu.Lock()
	defer kv.mu.Unlock()
	if !kv.stopped.IsZero() {
		return func() {}
	}
	kv.stopped = time.Now()
	return func() {
		kv.mu.Lock()
		defer kv.mu.Unlock()
		kv.behind += time.Since(kv.stopped)
		kv.stopped = time.Time{}
	}
}

// catalogLink is one process's connection to the catalog. It implements node.CatalogStore.
type catalogLink struct {
	node    *Node
	process *process
}

// reach waits until the catalog can be reached, or returns an error of the given kind.
func (l *catalogLink) reach(ctx context.Context, kind error) error {
	if !l.applied(ctx) {
		return meta.Errorf(kind, "the catalog's member does not answer")
	}
	return l.reachLeader(ctx, kind)
}

// reachLeader is reach for a call that the broker's own member only passes on.
func (l *catalogLink) reachLeader(ctx context.Context, kind error) error {
	if l.node.noCatalog.isClosed() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, catalogTimeout)
		defer cancel()
	}
	if !l.pass(ctx) {
		return meta.Errorf(kind, "the catalog does not answer")
	}
	return nil
}

func (l *catalogLink) pass(ctx context.Context) bool {
	l.node.cluster.preemption.maybe()
	return l.node.paused.pass(ctx, l.process) && l.node.noCatalog.pass(ctx, l.process)
}

func (l *catalogLink) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if err := l.reach(ctx, meta.ErrUnavailable); err != nil {
		return kvstore.KeyValue{}, false, 0, err
	}
	return l.node.cluster.KV.Get(ctx, key)
}

func (l *catalogLink) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if err := l.reach(ctx, meta.ErrUnavailable); err != nil {
		return kvstore.Page{}, err
	}
	return l.node.cluster.KV.Range(ctx, r)
}

func (l *catalogLink) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if err := l.reach(ctx, meta.ErrUnknown); err != nil {
		return kvstore.Result{}, err
	}
	return l.node.cluster.KV.Commit(ctx, t)
}

func (l *catalogLink) ComparesRanges() bool { return l.node.cluster.KV.ComparesRanges() }

func (l *catalogLink) Lease(ctx context.Context, ttl time.Duration) (kvstore.LeaseID, error) {
	if err := l.reach(ctx, meta.ErrUnavailable); err != nil {
		return 0, err
	}
	return l.node.cluster.KV.Lease(ctx, ttl)
}

func (l *catalogLink) KeepAlive(ctx context.Context, id kvstore.LeaseID) error {
	if err := l.reachLeader(ctx, meta.ErrUnavailable); err != nil {
		return err
	}
	return l.node.cluster.KV.KeepAlive(ctx, id)
}

func (l *catalogLink) Revoke(ctx context.Context, id kvstore.LeaseID) error {
	if err := l.reach(ctx, meta.ErrUnavailable); err != nil {
		return err
	}
	return l.node.cluster.KV.Revoke(ctx, id)
}

// Watch delivers changes only while the catalog can be reached.
func (l *catalogLink) Watch(ctx context.Context, prefix string, from meta.Revision) kvstore.Watch {
	w := &delayedWatch{Watch: l.node.cluster.KV.Watch(ctx, prefix, from), changes: make(chan kvstore.Changes)}
	ctx, w.cancel = context.WithCancel(ctx)
	w.pump.Go(func() {
		defer close(w.changes)
		for changes := range w.Watch.C() {
			if l.pass(ctx) && l.node.stalledMember.pass(ctx, l.process) {
				select {
				case w.changes <- changes:
				case <-ctx.Done():
				}
			}
		}
	})
	return w
}

type delayedWatch struct {
	kvstore.Watch
	changes chan kvstore.Changes
	cancel  context.CancelFunc
	pump    sync.WaitGroup
}

func (w *delayedWatch) C() <-chan kvstore.Changes { return w.changes }

func (w *delayedWatch) Close() {
	w.cancel()
	w.Watch.Close()
	w.pump.Wait()
}

// Members describes a catalog with one member, which has the first broker's name.
func (l *catalogLink) Members(ctx context.Context) ([]catalog.Keeper, error) {
	return []catalog.Keeper{{Name: "a", Leader: true}}, l.reach(ctx, meta.ErrUnavailable)
}

func (*catalogLink) AddMember(_ context.Context, peer string) error {
	return meta.Invalidf("%q cannot join a catalog in memory", peer)
}

func (*catalogLink) RemoveMember(_ context.Context, name string, _ bool) error {
	return meta.Errorf(meta.ErrNotFound, "a catalog in memory has no removable member %q", name)
}

func (*catalogLink) Stats() (etcdkv.Stats, bool) { return etcdkv.Stats{}, false }
func (*catalogLink) Failed() <-chan struct{}     { return nil }
func (*catalogLink) Err() error                  { return nil }
func (*catalogLink) Close() error                { return nil }
