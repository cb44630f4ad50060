package etcdkv

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/varve-io/varve/meta/internal/readscope"
)

// firstKeys reads the first keys of a range, or one key if end is empty, linearizably or as of a revision.
//
// etcd's API also counts the keys beyond the limit. That takes a tenth of a second for a million,
// during which writes wait, and makes a listing quadratic. A member in this process is therefore
// read directly. Count is not meaningful in the result.
func (s *Store) firstKeys(ctx context.Context, from, end string, limit, revision int64) (*etcdserverpb.RangeResponse, error) {
	if !s.usesOwnMember() {
		ctx, done, err := s.call(ctx)
		if err != nil {
			return nil, err
		}
		defer done()
		r, err := s.get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(limit), clientv3.WithRev(revision))
		if err == nil {
			s.remoteTerm.Store(r.Header.RaftTerm)
			// After a detour, no read of the member in this process may return something older.
			s.noteWatched(r.Header.Revision)
			readscope.Of(ctx).SetCurrent(false)
		}
		return (*etcdserverpb.RangeResponse)(r), err
	}
	switch scope := readscope.Of(ctx); {
	case scope.Current():
	case s.mayReadRecent(ctx):
		scope.SetStale()
	default:
		began := time.Now()
		if err := s.catchUp(ctx); err != nil {
			return nil, err
		}
		scope.SetCurrent(true)
		s.current.Store(&began)
	}
	if revision != 0 {
		s.noteListing(revision)
	}
	var until []byte
	if end != "" {
		until = []byte(end)
	}
	r, err := s.readDirectly(ctx, []byte(from), until, mvcc.RangeOptions{Limit: limit + 1, Rev: revision})
	switch {
	case errors.Is(err, mvcc.ErrCompacted):
		return nil, rpctypes.ErrCompacted
	case errors.Is(err, mvcc.ErrFutureRev):
		return nil, rpctypes.ErrFutureRev
	case err != nil:
		return nil, err
	}
	n := min(len(r.KVs), int(max(limit, 1)))
	return &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: r.Rev}, Kvs: r.KVs[:n], More: n < len(r.KVs)}, nil
}

// readDirectly reads the member's keys, unless the store is closing. A read of a member that has stopped would panic.
func (s *Store) readDirectly(ctx context.Context, from, until []byte, o mvcc.RangeOptions) (*mvcc.RangeResult, error) {
	s.direct.RLock()
	defer s.direct.RUnlock()
	if err := s.checkCall(ctx); err != nil {
		return nil, err
	}
	return s.server.KV().Range(ctx, from, until, o)
}

// awaitDirectReads waits for the reads that began before the store was closed.
func (s *Store) awaitDirectReads() {
	s.direct.Lock()
	defer s.direct.Unlock()
}

// catchUp waits until the member has applied everything that was committed before. Most reads do not wait,
// and so need no context that ends with the store.
func (s *Store) catchUp(ctx context.Context) error {
	ctx, done, err := s.call(ctx)
	if err != nil {
		return err
	}
	defer done()
	return s.server.LinearizableReadNotify(ctx)
}

func (s *Store) mayReadRecent(ctx context.Context) bool {
	at := s.current.Load()
	// etcd notifies watches of a revision just before it can be read.
	return at != nil && readscope.AllowsRecent(ctx) && time.Since(*at) < readscope.MaxAge && s.visible(s.watched.Load())
}

func (s *Store) visible(revision int64) bool {
	if s.readable.Load() < revision {
		s.readable.Store(s.server.KV().Rev())
	}
	return s.readable.Load() >= revision
}

func (s *Store) noteWatched(revision int64) {
	for old := s.watched.Load(); old < revision && !s.watched.CompareAndSwap(old, revision); {
		old = s.watched.Load()
	}
}
