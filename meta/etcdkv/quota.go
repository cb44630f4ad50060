package etcdkv

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// checkQuota refuses a transaction that creates keys once the quota, and its part of the reserve, are in use, or too many disks are full.
func (s *Store) checkQuota(ctx context.Context, t kvstore.Transaction) error {
	if t.CreatesKeys() {
		if err := s.checkDisks(ctx); err != nil {
			return err
		}
	}
	var used, quota int64
	if s.usesOwnMember() {
		used, quota = s.usedAfter(t), s.opt.Quota
	} else if t.CreatesKeys() {
		used, quota = s.remote.get(ctx, s)
	}
	reserve := quota/8 + 2<<20 // It is less than half of what the ceiling adds.
	if quota <= 0 || used < quota+int64(t.Reserve*float64(reserve)) || !t.CreatesKeys() {
		return nil
	}
	return meta.Errorf(meta.ErrExhausted, "the catalog has used its space quota of %.0f MiB and accepts nothing new: "+
		"raise --catalog-quota on every member, or delete streams that are not needed", float64(quota)/(1<<20))
}

// usedAfter estimates the bytes in use after a transaction, and starts maintenance if they reach the quota.
func (s *Store) usedAfter(t kvstore.Transaction) int64 {
	var growth int64
	for _, op := range t.Then {
		growth += int64(len(op.Key) + len(op.Value))
	}
	be := s.server.Backend()
	if used := be.SizeInUse() + s.unseen.Add(growth); used < s.opt.Quota {
		return used
	}
	be.ForceCommit() // The size in use is known only as of the last write to the file.
	s.unseen.Store(growth)
	used := be.SizeInUse() + growth
	if used >= s.opt.Quota {
		s.askMaintenance()
	}
	return used
}

// remoteSpace is the size and the quota of a member in another process.
type remoteSpace struct {
	mu          sync.Mutex
	asked       time.Time
	used, quota int64
}

// get asks a member at most ten times a second. It returns the last answer, or zeros before the first.
func (r *remoteSpace) get(ctx context.Context, s *Store) (used, quota int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.asked) >= time.Second/10 {
		r.asked = time.Now()
		r.mu.Unlock()
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		status, err := ask(ctx, s, func(ctx context.Context, c *clientv3.Client) (*pb.StatusResponse, error) {
			if c == s.client { // A detour has just ended.
				return nil, errOtherMember
			}
			return pb.NewMaintenanceClient(c.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
		})
		r.mu.Lock()
		if err == nil { // The member reports [Options.ceiling].
			r.used, r.quota = status.GetDbSizeInUse(), (status.GetDbSizeQuota()-8<<20)/5*4
		}
	}
	return r.used, r.quota
}
