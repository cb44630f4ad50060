package etcdkv

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/raft/v3"

	"github.com/varve-io/varve/meta/kvstore"
)

// This file keeps a process that stops from waiting for members that have stopped before it.

// stopCheck is how often a store that stops looks at its connections to the members.
const stopCheck = 10 * time.Millisecond

// reconnectGrace is how long it waits for a lost majority to connect again.
const reconnectGrace = 200 * time.Millisecond

var errNoMajority = fmt.Errorf("%w: this broker is stopping and has no connection to a majority of the catalog's members", kvstore.ErrClosed)

// PrepareClose tells the store that its process is stopping. Calls work as before while a majority of the
// members is connected. Once it is not, calls in progress end, and later ones fail with [kvstore.ErrClosed]:
// the other members are probably stopping too, so no answer would come. The caller must still call Close.
func (s *Store) PrepareClose() {
	s.spawn(func() {
		for reached := time.Now(); time.Since(reached) < reconnectGrace; {
			pause(s.ctx, stopCheck)
			if s.ctx.Err() != nil {
				return
			}
			if s.mayReachMajority() {
				reached = time.Now()
			}
		}
		s.endCalls(errNoMajority)
	})
}

// mayReachMajority returns false if the store lacks the connections that a call needs. It is true during an
// election, and for members that are connected but silent.
func (s *Store) mayReachMajority() bool {
	if !s.usesOwnMember() {
		return s.remotes.anyConnected() // Which members those reach is not known here.
	}
	voters := s.view.Load().voters
	reached := s.connectedVoters()
	isLeader := func(m *membership.Member) bool { return m.ID == s.server.Leader() }
	if slices.ContainsFunc(reached, isLeader) {
		return true // A follower needs only its leader.
	}
	votes := len(reached)
	isSelf := func(m *membership.Member) bool { return m.ID == s.server.MemberID() }
	if slices.ContainsFunc(voters, isSelf) {
		votes++
	}
	return votes > len(voters)/2
}

// stopAmongOthers calls stop, which stops a member of a catalog with a network.
//
// A leader first offers its leadership to one member, and etcd waits for its request timeout of 7 seconds even
// if that member has stopped in the meantime. This ends the wait as soon as it cannot succeed.
func (s *Store) stopAmongOthers(stop func()) {
	stopping, stopped := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		if s.awaitFailedTransfer(stopping) {
			s.opt.transferAbandoned.Store(true)
			s.server.HardStop()
		}
	})
	defer watching.Wait()
	defer stopped()
	stop()
}

// awaitFailedTransfer returns true when no member is left that could take over the leadership from this one,
// or when the chosen member has gone. It returns false if ctx ends first.
func (s *Store) awaitFailedTransfer(ctx context.Context) bool {
	successor := raft.None
	for ; ctx.Err() == nil; pause(ctx, stopCheck) {
		if !s.mayReachMajority() {
			return true
		}
		// Raft forgets the successor after an election timeout, but etcd still waits for it.
		if chosen := s.raft.node.Status().LeadTransferee; chosen != raft.None {
			successor = chosen
		}
		if successor != raft.None && s.raft.transport.ActiveSince(types.ID(successor)).IsZero() {
			return true
		}
	}
	return false
}
