package etcdkv

import (
	"slices"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// Stats describes the catalog member that runs in this process.
type Stats struct {
	HasLeader bool  // the member knows a leader, or the members that serve in its place do
	IsLeader  bool  // the member is the leader
	Bytes     int64 // the size of its data file
	UsedBytes int64 // the part of the file that is in use, which the quota limits
	Quota     int64 // when UsedBytes reaches it, no new keys are accepted
	Voters    int   // the members that vote, whether they run or not
}

// Stats describes the embedded member without asking other members or waiting for its disk. It returns false if
// the store is only a client of members in other processes.
func (s *Store) Stats() (Stats, bool) {
	if s.server == nil {
		return Stats{}, false
	}
	view := s.view.Load()
	servedByOthers := !s.usesOwnMember() && s.remotes.lastFailure() == nil
	return Stats{
		HasLeader: s.server.Leader() != 0 || servedByOthers, IsLeader: s.Leads(),
		Bytes: view.size(), UsedBytes: view.sizeInUse(), Quota: s.opt.Quota, Voters: len(view.voters),
	}, true
}

// viewEvery is how often the member's view and its leadership are noted.
const viewEvery = 200 * time.Millisecond

// memberView is a recent copy of what etcd guards with locks that it holds during writes to the disk.
type memberView struct {
	size, sizeInUse func() int64 // Of the data file. They take no lock.
	voters          []*membership.Member
}

func (s *Store) noteView() {
	backend := s.server.Backend()
	voters := slices.DeleteFunc(s.server.Cluster().Members(), func(m *membership.Member) bool { return m.IsLearner })
	s.view.Store(&memberView{size: backend.Size, sizeInUse: backend.SizeInUse, voters: voters})
}

// every starts a goroutine that calls f at an interval until the store closes.
func (s *Store) every(interval time.Duration, f func()) {
	s.wg.Go(func() {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				f()
			case <-s.ctx.Done():
				return
			}
		}
	})
}
