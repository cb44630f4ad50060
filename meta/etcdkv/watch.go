package etcdkv

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

var errWatchLostLeader = errors.New("the member that served the watch has no leader")

// watch forwards etcd's events of one prefix.
type watch struct {
	c      chan kvstore.Changes
	cancel context.CancelFunc
	ended  chan struct{}
	next   meta.Revision // where it goes on after a move to another member

	mu  sync.Mutex
	err error
}

func (w *watch) C() <-chan kvstore.Changes { return w.c }

func (w *watch) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Close ends the watch and waits for its goroutine.
func (w *watch) Close() {
	w.cancel()
	<-w.ended
}

func (w *watch) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
	}
}

// Watch implements kvstore.KV.
func (s *Store) Watch(ctx context.Context, prefix string, from meta.Revision) kvstore.Watch {
	w := &watch{c: make(chan kvstore.Changes), ended: make(chan struct{}), cancel: func() {}}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		w.err = meta.Errorf(meta.ErrUnavailable, "%w", kvstore.ErrClosed)
		close(w.c)
		close(w.ended)
		return w
	}
	ctx, w.cancel = context.WithCancel(ctx)
	stop := context.AfterFunc(s.ctx, func() {
		w.fail(meta.Errorf(meta.ErrUnavailable, "%w", context.Cause(s.ctx)))
		w.cancel()
	})
	s.wg.Go(func() {
		defer close(w.ended)
		defer close(w.c)
		defer stop()
		defer w.cancel()
		w.next = from
		err := s.deliver(ctx, w, prefix)
		if s.ctx.Err() != nil { // The watch can notice the end of the store before the function above runs.
			err = meta.Errorf(meta.ErrUnavailable, "%w", context.Cause(s.ctx))
		}
		w.fail(err)
	})
	return w
}

// deliver passes events on from any member that answers, until the watch ends. A member that has no leader ends its
// watches, and in a long election all do. The watch then resumes. If no leader is elected, the read with which it
// resumes fails, and that ends it.
func (s *Store) deliver(ctx context.Context, w *watch, prefix string) error {
	for {
		_, err := ask(ctx, s, func(ctx context.Context, c *clientv3.Client) (struct{}, error) {
			return struct{}{}, s.pump(ctx, c, w, prefix)
		})
		if !errors.Is(err, errWatchLostLeader) {
			return err
		}
	}
}

// pump delivers until the watch ends, and says why it did.
func (s *Store) pump(ctx context.Context, c *clientv3.Client, w *watch, prefix string) error {
	// etcd waits silently for a revision that was never reached.
	seen := w.next - 1
	now, err := c.Get(ctx, s.opt.Prefix, clientv3.WithKeysOnly())
	if err != nil {
		return translate(err, meta.ErrUnavailable)
	}
	if meta.Revision(now.Header.Revision) < seen {
		return kvstore.ErrFuture
	}
	if w.next == 0 {
		w.next = meta.Revision(now.Header.Revision) + 1
	}
	if s.server == nil {
		ctx = clientv3.WithRequireLeader(ctx) // a member cut off from the others ends the watch
	}
	// A client takes its watch up again by itself when the store comes back, and if that
	// is an older one, waits as silently: only a look at its revision tells. Within
	// one process a store can't be exchanged.
	var look <-chan time.Time
	if s.server == nil {
		t := time.NewTicker(rewindEvery)
		defer t.Stop()
		look = t.C
	}
	events := c.Watch(ctx, s.opt.Prefix+prefix, clientv3.WithPrefix(), clientv3.WithRev(int64(w.next)), clientv3.WithProgressNotify())
	for {
		var r clientv3.WatchResponse
		var ok bool
		select {
		case r, ok = <-events:
		case <-look:
			if s.rewound(ctx, seen) {
				return kvstore.ErrFuture
			}
			continue
		case <-ctx.Done(): // etcd may be in no state to say so
			return ctx.Err()
		}
		switch {
		case !ok && ctx.Err() != nil:
			return ctx.Err()
		case !ok:
			return meta.Errorf(meta.ErrUnavailable, "the watch was dropped")
		case r.CompactRevision != 0:
			return kvstore.ErrCompacted
		case errors.Is(r.Err(), rpctypes.ErrNoLeader):
			return errWatchLostLeader
		case r.Err() != nil:
			return translate(r.Err(), meta.ErrUnavailable)
		case meta.Revision(r.Header.Revision) < seen:
			return kvstore.ErrFuture
		}
		if r.IsProgressNotify() {
			w.next = max(w.next, meta.Revision(r.Header.Revision)+1)
		}
		if len(r.Events) == 0 {
			continue
		}
		ch := kvstore.Changes{Revision: meta.Revision(r.Header.Revision)}
		for _, e := range r.Events {
			ev := kvstore.Event{Deleted: e.Type == clientv3.EventTypeDelete}
			if ev.Deleted {
				ev.KV = kvstore.KeyValue{Key: string(e.Kv.Key[len(s.opt.Prefix):]), Mod: meta.Revision(e.Kv.ModRevision)}
			} else if ev.KV, err = s.keyValue(e.Kv); err != nil {
				return err
			}
			ch.Events = append(ch.Events, ev)
		}
		// A response of many revisions may stop short of the header's.
		ch.Revision = ch.Events[len(ch.Events)-1].KV.Mod
		seen = ch.Revision
		s.noteWatched(int64(seen))
		select {
		case w.c <- ch:
			w.next = seen + 1
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// rewindEvery is how often a watching client looks whether the store went back in
// time, and how long one look may take.
const rewindEvery = 5 * time.Second

// rewound reports whether the store is at a revision below one that was seen. A
// store that can't be asked is not rewound.
func (s *Store) rewound(ctx context.Context, seen meta.Revision) bool {
	ctx, cancel := context.WithTimeout(ctx, rewindEvery)
	defer cancel()
	now, err := s.get(ctx, s.opt.Prefix, clientv3.WithKeysOnly())
	return err == nil && meta.Revision(now.Header.Revision) < seen
}
