package etcdkv

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"go.etcd.io/etcd/server/v3/lease"

	"github.com/varve-io/varve/meta"
)

const (
	// defragmentLease is the id of the lease that a member holds while it rewrites its file. Only one can
	// create it, and etcd generates no id as low as this.
	defragmentLease = 1
	// The lease outlasts a rewrite at slowRewrite bytes a second by a minute.
	slowRewrite = 8 << 20
)

// defragment rewrites the member's file. Its broker uses the other members meanwhile, if there are any.
func (s *Store) defragment() error {
	need := s.server.Backend().SizeInUse() + workingSpace
	if free, err := freeSpace(s.opt.Dir); err == nil && free < need {
		return meta.Errorf(meta.ErrExhausted, "catalog: defragmenting needs %d MiB on the disk of %s: free some space there", need>>20, s.opt.Dir)
	}
	resume := s.stepAside()
	defer resume()
	if err := s.server.Defragment(); err != nil {
		return meta.Errorf(meta.ErrUnavailable, "catalog: defragment: %w", err)
	}
	// The new data file has the old one's name in memory only.
	return syncNames(s.opt.Dir, s.opt.syncDir)
}

// minSparseBytes is the free space in the data file below which a rewrite is not worth the pause.
const minSparseBytes = 256 << 20

// sparseFile decides when the data file is rewritten because half of it is free, as it is after rows have been packed
// into pages or many streams have gone. A start reads all of the file.
type sparseFile struct {
	used   int64 // At the last observation.
	steady int   // The observations in a row at which the file was sparse, and its content had hardly changed.
}

// due reports whether the file has been sparse for four observations. During a burst, the free space is soon used again.
func (f *sparseFile) due(size, used int64) bool {
	f.steady++
	if size-used < max(used, minSparseBytes) || max(used-f.used, f.used-used) > used/50 {
		f.steady = 0
	}
	f.used = used
	if f.steady < 4 {
		return false
	}
	f.steady = 0
	return true
}

func (s *Store) shrinkFile(ctx context.Context, f *sparseFile) error {
	if be := s.server.Backend(); !f.due(be.Size(), be.SizeInUse()) {
		return nil
	}
	ctx, done, err := s.call(ctx)
	if err != nil {
		return err
	}
	defer done()
	return s.inTurn(ctx, s.defragment)
}

// inTurn runs a rewrite while no other member does.
func (s *Store) inTurn(ctx context.Context, rewrite func() error) error {
	for {
		_, err := s.server.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: defragmentLease, TTL: 60 + s.server.Backend().SizeInUse()/slowRewrite})
		switch {
		case err == nil:
			defer s.endTurn()
			return rewrite()
		case errors.Is(err, etcderrors.ErrNoSpace): // No member accepts writes until all have made space.
			return rewrite()
		case !errors.Is(err, lease.ErrLeaseExists):
			return translate(err, meta.ErrUnavailable)
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return meta.Errorf(meta.ErrUnavailable, "catalog: another member is defragmenting, so this one does that later")
		}
	}
}

// endTurn releases the lease once the member has caught up. After a failure the lease expires.
func (s *Store) endTurn() {
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	if err := s.server.LinearizableReadNotify(ctx); err == nil {
		_, _ = s.server.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: defragmentLease})
	}
}
