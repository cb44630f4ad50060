package etcdkv

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"

	"github.com/varve-io/varve/meta"
)

// This file decides what the catalog does while the disk of a member is full.

const (
	// fullDiskLease is the id of a lease that makes all stores refuse new keys. A full member holds it while the members
	// that are neither full nor down are no majority. See [defragmentLease].
	fullDiskLease, fullDiskSeconds = 2, 3
	// diskCheckEvery is how often a member looks at its disk, and how long an answer about the lease is used.
	diskCheckEvery = 500 * time.Millisecond
	// resignEvery is how often a full or stuck member gives up the leadership.
	resignEvery = 5 * time.Second
	// fullDiskHistory is how much history stays while new keys are refused.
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

// diskState is what a store knows about the disks of the other members.
type diskState struct {
	asked   atomic.Pointer[time.Time]  // When it last looked for [fullDiskLease].
	refused atomic.Bool                // That lease existed.
	full    atomic.Pointer[[]types.ID] // The full members. It is known only while this one is full.
}

// memberFullLease returns the id of the lease that a member holds while its disk is full. The ids that etcd generates are higher.
func memberFullLease(id types.ID) clientv3.LeaseID { return 1<<32 | clientv3.LeaseID(uint32(id)) }

// membersWithSpace returns the other voters that are neither full nor down.
func (s *Store) membersWithSpace() []*membership.Member {
	full := s.disks.full.Load()
	return slices.DeleteFunc(s.connectedVoters(), func(m *membership.Member) bool { return full != nil && slices.Contains(*full, m.ID) })
}

// othersSuffice reports whether the catalog can grow without this member.
func (s *Store) othersSuffice() bool { return len(s.membersWithSpace()) > len(s.view.Load().voters)/2 }

// diskWatch is the state of the goroutine that keeps a member's reserve.
type diskWatch struct {
	*Store
	suspended       bool  // The member neither sends nor receives Raft messages.
	revision        int64 // The newest one at the time noted.
	noted, resigned time.Time
}

// check keeps the reserve, and limits the harm while the member draws on it.
func (w *diskWatch) check() {
	prepared := w.renewReserve()
	if !w.DiskFull() {
		w.suspend(false)
		return
	}
	w.resign()
	suffice := w.othersSuffice()
	switch {
	case !prepared && suffice && !w.Leads():
		w.suspend(true)
	case prepared && !suffice:
		w.suspend(false)
		w.dropHistory()
	}
}

// suspend makes the member act as if it were down, or ends that. The others keep adding keys, which could outgrow
// the data file's allocated space before [Store.awaitSpace] is next called. It also must not win an election.
func (w *diskWatch) suspend(on bool) {
	if on == w.suspended {
		return
	}
	w.suspended = on
	if !on {
		w.server.ResumeSending()
		return
	}
	w.opt.Log.Error("the catalog's disk is full and its reserve is used up, so the other members go on without this one: free some space", "directory", w.opt.Dir)
	w.server.PauseSending()
}

// resign passes the leadership to a member with space. A leader without a reserve passes it to any member.
func (w *diskWatch) resign() {
	if !w.Leads() || time.Since(w.resigned) < resignEvery {
		return
	}
	w.resigned = time.Now()
	successors := w.membersWithSpace()
	if len(successors) == 0 && w.reserve.held() == 0 {
		successors = w.connectedVoters()
	}
	w.yieldTo(successors)
}

// dropHistory compacts early, so that the data file's pages are reused.
func (w *diskWatch) dropHistory() {
	if time.Since(w.noted) < max(fullDiskHistory, time.Duration(w.view.Load().sizeInUse()/slowListing)*time.Second) {
		return
	}
	ctx, cancel := context.WithTimeout(w.ctx, time.Second)
	defer cancel()
	if w.revision > 0 && (w.opt.NeedsHistory == nil || !w.opt.NeedsHistory(ctx)) {
		_, _ = w.client.Compact(ctx, w.revision) // A later round tries again.
	}
	w.revision = w.server.KV().Rev()
	w.noted = time.Now()
}

// announceFullDisk tells the other stores of a full disk. A call that fails is made again in the next round.
func (s *Store) announceFullDisk() {
	if !s.DiskFull() {
		s.disks.full.Store(nil)
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, lookTimeout)
	defer cancel()
	r, _ := s.remotes.pick(s.client)
	s.holdLease(ctx, r.client, memberFullLease(s.server.MemberID()))
	leases, err := r.client.Leases(ctx)
	if err != nil {
		return
	}
	var full []types.ID
	for _, m := range s.view.Load().voters {
		if slices.Contains(leases.Leases, clientv3.LeaseStatus{ID: memberFullLease(m.ID)}) {
			full = append(full, m.ID)
		}
	}
	s.disks.full.Store(&full)
	if !s.othersSuffice() {
		s.holdLease(ctx, r.client, fullDiskLease)
	}
}

// holdLease renews or creates a lease. The Grant method of etcd's client cannot choose the id.
func (s *Store) holdLease(ctx context.Context, c *clientv3.Client, id clientv3.LeaseID) {
	if _, err := c.KeepAliveOnce(ctx, id); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return
	}
	grant := &pb.LeaseGrantRequest{ID: int64(id), TTL: fullDiskSeconds}
	if c == s.client {
		_, _ = s.server.LeaseGrant(ctx, grant)
		return
	}
	_, _ = clientv3.RetryLeaseClient(c).LeaseGrant(ctx, grant)
}

// checkDisks refuses new keys while the catalog depends on a member whose disk is full. That member's reserve
// is then left for elections and deletes.
func (s *Store) checkDisks(ctx context.Context) error {
	alone, asked := s.server != nil && s.opt.Network == nil, s.disks.asked.Load()
	if !alone && (asked == nil || time.Since(*asked) >= diskCheckEvery) && s.disks.asked.CompareAndSwap(asked, new(time.Now())) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		r, err := ask(ctx, s, func(ctx context.Context, c *clientv3.Client) (*clientv3.LeaseTimeToLiveResponse, error) {
			return c.TimeToLive(ctx, fullDiskLease)
		})
		s.disks.refused.Store(err == nil && r.GrantedTTL > 0)
	}
	neededAndFull := s.DiskFull() && !s.othersSuffice()
	if neededAndFull || s.disks.refused.Load() {
		return meta.Errorf(meta.ErrExhausted, "the catalog accepts nothing new, because it depends on a member whose disk is full: "+
			"free some space on the broker that `varve cluster status` names, or start the members that are down")
	}
	return nil
}
