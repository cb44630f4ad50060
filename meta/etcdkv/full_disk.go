package etcdkv

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/lease"

	"github.com/varve-io/varve/meta"
)

// This file decides what the catalog does while the disk of a member is full.

const (
	// fullDiskLease is the id of a lease that exists while any member uses its reserve. See [defragmentLease].
	fullDiskLease, fullDiskSeconds = 2, 3
	// diskCheckEvery is how often a member looks at its disk, and how long an answer about the lease is used.
	diskCheckEvery = 500 * time.Millisecond
	// resignEvery is how often a member without a reserve gives up the leadership.
	resignEvery = 5 * time.Second
	// fullDiskHistory is how much history stays while a disk is full.
	fullDiskHistory = 10 * time.Second

	// etcd has no hooks for its files, but logs these messages on the goroutines that write them.
	beforeSnapshot, afterLogFile = "triggering snapshot", "created a new WAL segment"
)

// DiskFull reports whether the member in this process lives on its reserve of disk space.
func (s *Store) DiskFull() bool { return s.reserve != nil && s.reserve.inUse.Load() }

// awaitSpace holds a goroutine of etcd until its next writes have space.
func (s *Store) awaitSpace(snapshot bool) {
	var free int64
	if snapshot {
		// Its file cannot be allocated ahead. etcd commits next, and released space could be lost meanwhile.
		s.server.KV().Commit()
		free = reserveStep
	}
	for first := true; !s.reserve.prepare(s.view.Load().size(), free); first = false {
		if first {
			s.opt.Log.Error("the catalog's disk is full and its reserve is used up, so this member waits: free some space", "directory", s.opt.Dir)
		}
		select {
		case <-time.After(diskCheckEvery):
		case <-s.ctx.Done():
			return
		}
	}
}

// renewReserve reports whether etcd's next writes have space. It waits for a defragmentation.
func (s *Store) renewReserve() bool {
	return s.reserve.prepare(s.server.Backend().Size(), 0)
}

// watchDisk keeps the reserve. While that is in use, it tells the other brokers, and drops history so that the data file's pages are reused.
func (s *Store) watchDisk() {
	tick := time.NewTicker(diskCheckEvery)
	defer tick.Stop()
	var revision int64 // The newest one at the time noted.
	var noted, resigned time.Time
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		// A member that has nothing left to protect does not hold the others back.
		prepared := s.renewReserve()
		if s.DiskFull() && s.reserve.held() == 0 && s.opt.Network != nil && time.Since(resigned) >= resignEvery {
			resigned = time.Now()
			_ = s.server.TryTransferLeadershipOnShutdown() // A waiting leader still sends heartbeats, but serves no lease.
		}
		if !prepared || !s.DiskFull() {
			continue
		}
		// A call that fails is made again in a later round.
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		if _, err := s.server.LeaseRenew(ctx, fullDiskLease); errors.Is(err, lease.ErrLeaseNotFound) {
			_, _ = s.server.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: fullDiskLease, TTL: fullDiskSeconds})
		}
		if time.Since(noted) >= max(fullDiskHistory, time.Duration(s.server.Backend().SizeInUse()/slowListing)*time.Second) {
			if revision > 0 && (s.opt.NeedsHistory == nil || !s.opt.NeedsHistory(ctx)) {
				_, _ = s.client.Compact(ctx, revision)
			}
			revision, noted = s.server.KV().Rev(), time.Now()
		}
		cancel()
	}
}

// otherDisks is the last answer about [fullDiskLease].
type otherDisks struct {
	asked atomic.Pointer[time.Time]
	full  atomic.Bool
}

// checkDisks refuses new keys while the disk of any member is full, because every member stores them.
func (s *Store) checkDisks(ctx context.Context) error {
	alone, asked := s.server != nil && s.opt.Network == nil, s.disks.asked.Load()
	if !alone && (asked == nil || time.Since(*asked) >= diskCheckEvery) && s.disks.asked.CompareAndSwap(asked, new(time.Now())) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		r, err := s.client.TimeToLive(ctx, fullDiskLease)
		s.disks.full.Store(err == nil && r.GrantedTTL > 0)
	}
	if s.DiskFull() || s.disks.full.Load() {
		return meta.Errorf(meta.ErrExhausted, "the catalog accepts nothing new, because the disk of one of its members is full: "+
			"free some space on the broker that `varve cluster status` names")
	}
	return nil
}
