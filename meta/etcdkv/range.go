package etcdkv

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/txn"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/varve-io/varve/meta/internal/readscope"
)

// firstKeys reads the first keys of a range, or one key if end is empty, linearizably or as of a revision.
//
// etcd's API also counts the keys beyond the limit. That takes a tenth of a second for a million,
// during which writes wait, and makes a listing quadratic. A member in this process is therefore
// read directly. Count is not meaningful in the result.
func (s *Store) firstKeys(ctx context.Context, from, end string, limit, revision int64) (*etcdserverpb.RangeResponse, error) {
	if s.server == nil {
		r, err := s.client.Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(limit), clientv3.WithRev(revision))
		return (*etcdserverpb.RangeResponse)(r), err
	}
	if scope := readscope.Of(ctx); !scope.Current() {
		// After this, the member has applied everything that was committed before.
		if err := s.server.LinearizableReadNotify(ctx); err != nil {
			return nil, err
		}
		scope.SetCurrent(true)
	}
	const withTotalCount = false
	request := &etcdserverpb.RangeRequest{Key: []byte(from), Limit: limit, Revision: revision}
	if end != "" {
		request.RangeEnd = []byte(end)
	}
	r, _, err := txn.Range(ctx, s.server.Logger(), s.server.KV(), request, withTotalCount)
	switch {
	case errors.Is(err, mvcc.ErrCompacted):
		return nil, rpctypes.ErrCompacted
	case errors.Is(err, mvcc.ErrFutureRev):
		return nil, rpctypes.ErrFutureRev
	}
	return r, err
}
