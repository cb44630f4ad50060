package etcdkv

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/raft/v3"

	"github.com/varve-io/varve/meta"
)

// consensus holds the parts of etcd that keep working while its disk stalls.
type consensus struct {
	internals
	deposed atomic.Bool // The server believes that it leads, but Raft has seen a later term.
}

func (c *consensus) connected(m *membership.Member) bool {
	return !c.transport.ActiveSince(m.ID).IsZero()
}

// noteLeadership corrects the server's belief, which it updates on the goroutine that also syncs its log.
func (s *Store) noteLeadership() {
	believed := s.server.Leader() == s.server.MemberID()
	s.raft.deposed.Store(believed && s.raft.node.Status().RaftState != raft.StateLeader)
}

// Leads reports whether the member in this process is the leader of etcd. It never blocks.
func (s *Store) Leads() bool {
	return s.server != nil && s.server.Leader() == s.server.MemberID() && !s.raft.deposed.Load()
}

// YieldLeadership transfers the leadership of etcd to the first of the named brokers whose member votes, is connected
// and keeps up with the log. It returns nil if this member does not lead, or if none of them is a connected voter.
func (s *Store) YieldLeadership(ctx context.Context, to []string) error {
	if !s.Leads() {
		return nil
	}
	ctx, done, err := s.call(ctx)
	if err != nil {
		return err
	}
	defer done()
	voters := s.connectedVoters()
	for _, name := range to {
		i := slices.IndexFunc(voters, func(m *membership.Member) bool { return m.Name == name })
		if i < 0 {
			continue
		}
		if s.transfer(ctx, uint64(voters[i].ID)) {
			return nil
		}
		err = meta.Errorf(meta.ErrUnavailable, "catalog: member %s did not take over the leadership in time", name)
	}
	return err
}

// transfer offers the leadership to a member, and reports whether this one has stopped leading. Raft drops all
// writes during a transfer, so it begins only when that member has stored what was committed at the call.
func (s *Store) transfer(ctx context.Context, to uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*s.opt.ElectionTimeout)
	defer cancel()
	committed := s.server.CommittedIndex()
	offered := false
	for s.Leads() {
		if !offered && s.raft.node.Status().Progress[to].Match >= committed {
			s.raft.node.TransferLeadership(ctx, uint64(s.server.MemberID()), to)
			offered = true
		}
		select {
		case <-time.After(s.opt.Heartbeat):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// connectedVoters returns the other voting members to which this one has a connection.
func (s *Store) connectedVoters() []*membership.Member {
	return slices.DeleteFunc(slices.Clone(s.view.Load().voters), func(m *membership.Member) bool { return !s.raft.connected(m) })
}

// yieldTo transfers the leadership to one of some members. A failure is only logged.
func (s *Store) yieldTo(members []*membership.Member) {
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	if err := s.YieldLeadership(s.ctx, names); err != nil {
		s.opt.Log.Warn("this member still leads the catalog", "error", err)
	}
}

// yieldWhenStuck gives up the leadership whenever the member has applied none of its committed entries for an election
// timeout. Such a leader still sends heartbeats, but renews no lease for the other members.
func (s *Store) yieldWhenStuck() {
	var applied uint64
	for progressed := time.Now(); s.ctx.Err() == nil; pause(s.ctx, viewEvery) {
		before := applied
		applied = s.server.AppliedIndex()
		if !s.Leads() || applied > before || applied >= s.server.CommittedIndex() {
			progressed = time.Now()
			continue
		}
		if time.Since(progressed) >= max(s.opt.ElectionTimeout, time.Second) {
			s.yieldTo(s.connectedVoters())
			pause(s.ctx, resignEvery)
		}
	}
}
