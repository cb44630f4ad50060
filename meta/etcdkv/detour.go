package etcdkv

import (
	"context"
	"sync"
	"sync/atomic"
)

// detour is the state in which a store sends its calls to the other members, because its own one is about to
// stop serving: its disk is full, or it rewrites its file. If none of them answers, it still uses its own.
type detour struct {
	rewriting atomic.Bool

	mu     sync.Mutex // Held to change active.
	active atomic.Bool
}

func (s *Store) needsDetour() bool { return s.DiskFull() || s.detour.rewriting.Load() }

// steer begins a detour when it is needed, and ends it when the member has caught up.
func (s *Store) steer() {
	if s.needsDetour() {
		s.beginDetour()
		return
	}
	if !s.detour.active.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, lookTimeout)
	defer cancel()
	if s.server.LinearizableReadNotify(ctx) != nil {
		return
	}
	s.detour.mu.Lock()
	defer s.detour.mu.Unlock()
	if !s.needsDetour() {
		s.detour.active.Store(false)
		s.remotes.use(nil)
	}
}

func (s *Store) beginDetour() {
	s.detour.mu.Lock()
	defer s.detour.mu.Unlock()
	var urls []string
	for _, m := range s.view.Load().voters {
		if m.ID == s.server.MemberID() {
			continue
		}
		for _, url := range m.ClientURLs {
			urls = append(urls, url)
			s.names.Store(hostOf(url), m.Name)
		}
	}
	s.detour.active.Store(true)
	s.remotes.use(clientEndpoints(s.security, urls))
}

// stepAside moves the leadership and this store's calls to other members, for the time of a rewrite.
func (s *Store) stepAside() (resume func()) {
	others := s.connectedVoters()
	if len(others) == 0 {
		return func() {}
	}
	s.yieldTo(others) // A leader would still send heartbeats, but serve no lease.
	s.detour.rewriting.Store(true)
	s.beginDetour()
	if own, remote := s.remotes.pick(s.client); !remote {
		pause(own.valid, lookTimeout)
	}
	pause(s.ctx, s.opt.Heartbeat) // Calls that have just begun can end.
	return func() { s.detour.rewriting.Store(false) }
}
