package etcdkv

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/kvstore"
)

// sum is the checksum that stands before a value.
func sum(key, value []byte) uint32 {
	t := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(key, t), t, value)
}

func (s *Store) seal(key string, value []byte) []byte {
	b := make([]byte, 4, 4+len(value))
	binary.LittleEndian.PutUint32(b, sum([]byte(s.opt.Prefix+key), value))
	return append(b, value...)
}

// unseal verifies a stored value, and returns the part of b that follows the checksum.
func unseal(key, b []byte) ([]byte, error) {
	if len(b) < 4 || binary.LittleEndian.Uint32(b) != sum(key, b[4:]) {
		return nil, meta.Errorf(meta.ErrCorrupt, "catalog key %q: its stored value does not match its checksum", key)
	}
	return b[4:], nil
}

func (s *Store) keyValue(kv *mvccpb.KeyValue) (kvstore.KeyValue, error) {
	v, err := unseal(kv.Key, kv.Value)
	return kvstore.KeyValue{
		Key: strings.TrimPrefix(string(kv.Key), s.opt.Prefix), Value: bytes.Clone(v),
		Created: meta.Revision(kv.CreateRevision), Mod: meta.Revision(kv.ModRevision), Lease: kvstore.LeaseID(kv.Lease),
	}, err
}

// call makes a context that also ends when the store closes or fails, and as [Store.PrepareClose] describes.
func (s *Store) call(ctx context.Context) (context.Context, context.CancelFunc, error) {
	if err := s.checkCall(ctx); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.calls, cancel)
	return ctx, func() { stop(); cancel() }, nil
}

// checkCall fails if the context of [Store.call] would have ended already.
func (s *Store) checkCall(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return meta.Errorf(meta.ErrUnavailable, "%w", err)
	}
	if s.calls.Err() != nil {
		return meta.Errorf(meta.ErrUnavailable, "%w", context.Cause(s.calls))
	}
	return nil
}

// Get implements kvstore.KV.
func (s *Store) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if err := s.checkCall(ctx); err != nil {
		return kvstore.KeyValue{}, false, 0, err
	}
	r, err := s.firstKeys(ctx, s.opt.Prefix+key, "", 0, 0)
	if err != nil {
		return kvstore.KeyValue{}, false, 0, translate(err, meta.ErrUnavailable)
	}
	at := meta.Revision(r.Header.Revision)
	if len(r.Kvs) == 0 {
		return kvstore.KeyValue{}, false, at, nil
	}
	kv, err := s.keyValue(r.Kvs[0])
	return kv, err == nil, at, err
}

// Range implements kvstore.KV.
func (s *Store) Range(ctx context.Context, q kvstore.RangeRequest) (kvstore.Page, error) {
	if err := s.checkCall(ctx); err != nil {
		return kvstore.Page{}, err
	}
	from := s.opt.Prefix + q.Prefix
	end := clientv3.GetPrefixRangeEnd(from)
	if q.After != "" {
		from = max(from, s.opt.Prefix+q.After+"\x00")
	}
	limit := q.Limit
	if limit <= 0 || limit > kvstore.MaxPage {
		limit = kvstore.MaxPage
	}
	r, err := s.firstKeys(ctx, from, end, int64(limit), int64(q.Revision))
	if err != nil {
		return kvstore.Page{}, translate(err, meta.ErrUnavailable)
	}
	p := kvstore.Page{Revision: q.Revision, More: r.More, Items: make([]kvstore.KeyValue, 0, len(r.Kvs))}
	if p.Revision == 0 {
		p.Revision = meta.Revision(r.Header.Revision)
	}
	for _, kv := range r.Kvs {
		item, err := s.keyValue(kv)
		if err != nil {
			return kvstore.Page{}, err
		}
		p.Items = append(p.Items, item)
	}
	return p, nil
}

// Commit implements kvstore.KV.
func (s *Store) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	defer readscope.Of(ctx).SetCurrent(false)
	if err := kvstore.CheckTransaction(t); err != nil {
		return kvstore.Result{}, err
	}
	if err := s.checkQuota(ctx, t); err != nil {
		return kvstore.Result{}, err
	}
	ctx, done, err := s.call(ctx)
	if err != nil {
		return kvstore.Result{}, err
	}
	defer done()
	return s.batches.do(ctx, t)
}

// commit sends one transaction. If it is refused, the compared keys are read.
func (s *Store) commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	began := time.Now()
	r, err := propose(ctx, s, func(ctx context.Context, c *clientv3.Client) (*clientv3.TxnResponse, error) {
		return c.Txn(ctx).If(s.compares(t.If)...).Then(s.ops(t.Then)...).Else(s.reads(t.If)...).Commit()
	})
	if err != nil {
		err = translate(err, meta.ErrUnknown)
		if errors.Is(err, meta.ErrExhausted) {
			s.askMaintenance()
		}
		return kvstore.Result{}, err
	}
	s.noteWatched(r.Header.Revision) // On a detour, the member in this process may not have it yet.
	s.current.Store(&began)
	res := kvstore.Result{Applied: r.Succeeded, Revision: meta.Revision(r.Header.Revision)}
	if r.Succeeded {
		return res, nil
	}
	res.Found = make(map[string]kvstore.KeyValue)
	for _, one := range r.Responses {
		for _, kv := range one.GetResponseRange().GetKvs() {
			item, err := s.keyValue(kv)
			if err != nil {
				return kvstore.Result{}, err
			}
			res.Found[item.Key] = item
		}
	}
	return res, nil
}

// ComparesRanges implements [kvstore.RangeComparer].
func (s *Store) ComparesRanges() bool { return true }

func (s *Store) compares(cs []kvstore.Compare) []clientv3.Cmp {
	out := make([]clientv3.Cmp, 0, len(cs))
	for _, c := range cs {
		key := s.opt.Prefix + c.Key
		switch c.Kind {
		case kvstore.CompareMod:
			out = append(out, clientv3.Compare(clientv3.ModRevision(key), "=", int64(c.Revision)))
		case kvstore.CompareValue:
			out = append(out, clientv3.Compare(clientv3.Value(key), "=", string(s.seal(c.Key, c.Value))))
		case kvstore.ComparePresent:
			out = append(out, clientv3.Compare(clientv3.CreateRevision(key), ">", 0))
		case kvstore.CompareEmpty:
			out = append(out, clientv3.Compare(clientv3.CreateRevision(key), "=", 0).WithPrefix())
		case kvstore.CompareNotAfter:
			out = append(out, clientv3.Compare(clientv3.ModRevision(key), "<", int64(c.Revision)+1).WithPrefix())
		}
	}
	return out
}

func (s *Store) ops(ops []kvstore.Op) []clientv3.Op {
	out := make([]clientv3.Op, 0, len(ops))
	for _, op := range ops {
		key := s.opt.Prefix + op.Key
		if op.Prefix {
			out = append(out, clientv3.OpDelete(key, clientv3.WithPrefix()))
			continue
		}
		if op.Delete {
			out = append(out, clientv3.OpDelete(key))
			continue
		}
		out = append(out, clientv3.OpPut(key, string(s.seal(op.Key, op.Value)), clientv3.WithLease(clientv3.LeaseID(op.Lease))))
	}
	return out
}

func (s *Store) reads(cs []kvstore.Compare) []clientv3.Op {
	out := make([]clientv3.Op, 0, len(cs))
	seen := make(map[string]bool, len(cs))
	for _, c := range cs {
		if !c.OfPrefix() && !seen[c.Key] {
			seen[c.Key] = true
			out = append(out, clientv3.OpGet(s.opt.Prefix+c.Key))
		}
	}
	return out
}

// Lease implements kvstore.KV. etcd counts whole seconds, and at least 1.5 elections.
func (s *Store) Lease(ctx context.Context, ttl time.Duration) (kvstore.LeaseID, error) {
	if ttl < time.Second {
		return 0, meta.Invalidf("lease of %s: at least 1s", ttl)
	}
	ctx, done, err := s.call(ctx)
	if err != nil {
		return 0, err
	}
	defer done()
	r, err := propose(ctx, s, func(ctx context.Context, c *clientv3.Client) (*clientv3.LeaseGrantResponse, error) {
		return c.Grant(ctx, int64((ttl+time.Second-1)/time.Second))
	})
	if err != nil {
		// A lease that was made all the same ends by itself.
		return 0, translate(err, meta.ErrUnavailable)
	}
	return kvstore.LeaseID(r.ID), nil
}

// KeepAlive implements kvstore.KV.
func (s *Store) KeepAlive(ctx context.Context, id kvstore.LeaseID) error {
	ctx, done, err := s.call(ctx)
	if err != nil {
		return err
	}
	defer done()
	r, err := ask(ctx, s, func(ctx context.Context, c *clientv3.Client) (*clientv3.LeaseKeepAliveResponse, error) {
		return c.KeepAliveOnce(ctx, clientv3.LeaseID(id))
	})
	if err == nil && r.TTL <= 0 {
		return kvstore.ErrLease
	}
	return translate(err, meta.ErrUnavailable)
}

// Revoke implements kvstore.KV.
func (s *Store) Revoke(ctx context.Context, id kvstore.LeaseID) error {
	ctx, done, err := s.call(ctx)
	if err != nil {
		return err
	}
	defer done()
	_, err = propose(ctx, s, func(ctx context.Context, c *clientv3.Client) (*clientv3.LeaseRevokeResponse, error) {
		return c.Revoke(ctx, clientv3.LeaseID(id))
	})
	return translate(err, meta.ErrUnknown)
}

// translate turns etcd's errors into the port's; other is for those that leave
// the outcome open.
func translate(err, other error) error {
	if err == nil {
		return nil
	}
	known := rpctypes.Error(err)
	switch {
	case errors.Is(known, rpctypes.ErrCompacted):
		return kvstore.ErrCompacted
	case errors.Is(known, rpctypes.ErrFutureRev):
		return kvstore.ErrFuture
	case errors.Is(known, rpctypes.ErrLeaseNotFound):
		return kvstore.ErrLease
	case errors.Is(known, rpctypes.ErrNoSpace):
		return meta.Errorf(meta.ErrExhausted, "the catalog has reached its space quota: raise --catalog-quota on every member, or delete streams that are not needed")
	case errors.Is(known, rpctypes.ErrTooManyOps), errors.Is(known, rpctypes.ErrRequestTooLarge), errors.Is(known, rpctypes.ErrDuplicateKey):
		return meta.Errorf(meta.ErrInvalid, "catalog transaction: %w", err)
	case errors.Is(known, rpctypes.ErrTooManyRequests):
		return meta.Errorf(meta.ErrUnavailable, "the catalog is overloaded: %w", err)
	}
	return meta.Errorf(other, "catalog: %w", err)
}
