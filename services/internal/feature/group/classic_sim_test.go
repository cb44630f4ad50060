package group

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// classicSim runs clients that crash, stall and leave, while appends fail and the coordinator moves.
type classicSim struct {
	*classicWorld
	calm atomic.Bool

	mu          sync.Mutex
	generations map[int32]string // The protocol of each generation that a client has seen.
	shares      map[string]string
	newest      Ticket // Of the commits that were answered.
	synced      int32  // The newest generation whose assignment a client has seen.
	commits     int
}

func (s *classicSim) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// same records a fact, and fails the test if a client has learned another under the same key.
func same[K comparable](t *testing.T, facts map[K]string, key K, value string) {
	if known, ok := facts[key]; ok && known != value {
		t.Errorf("clients learned both %q and %q of %v", known, value, key)
	}
	facts[key] = value
}

func (s *classicSim) client(ctx context.Context, rng *rand.Rand, instance string) {
	id := ""
	for ctx.Err() == nil {
		time.Sleep(time.Duration(rng.IntN(1000)) * time.Millisecond)
		r := s.request(id, [][]string{{"x", "y"}, {"y", "x"}}[rng.IntN(2)]...)
		r.Member.Instance, r.Invite, r.KeepLeading = instance, true, rng.IntN(2) == 0
		j, err := s.coordinator().JoinClassic(ctx, r)
		if err == nil || errors.Is(err, ErrMemberIDRequired) {
			id = j.Member
		}
		if err == nil {
			s.locked(func() { same(s.t, s.generations, j.Generation, j.Protocol) })
			err = s.work(ctx, rng, j, instance)
		}
		if errors.Is(err, ErrUnknownMember) || errors.Is(err, ErrFenced) {
			id = ""
		}
	}
}

// work is a member's life in one generation.
func (s *classicSim) work(ctx context.Context, rng *rand.Rand, j Joined, instance string) error {
	r := s.syncRequest(j)
	r.Instance = instance
	synced, err := s.coordinator().SyncClassic(ctx, r)
	if err != nil {
		return err
	}
	s.locked(func() {
		// A static member keeps its share under a new id.
		holder := instance
		if holder == "" {
			if holder = j.Member; string(synced.Share.Data) != shareOf(j.Member, j.Generation) {
				s.t.Errorf("member %s got the share %q in generation %d", j.Member, synced.Share.Data, j.Generation)
			}
		}
		same(s.t, s.shares, shareOf(holder, j.Generation), string(synced.Share.Data))
		s.synced = max(s.synced, j.Generation)
	})
	for ctx.Err() == nil {
		time.Sleep(time.Second)
		switch fault := rng.IntN(100); {
		case s.calm.Load():
		case fault == 0: // It crashes, and starts again.
			return ErrUnknownMember
		case fault == 1:
			time.Sleep(2 * testSession)
		case fault == 2:
			_, _ = s.coordinator().LeaveClassic(ctx, s.name, []Leaver{{j.Member, instance}}, anyone) // It may fail.
			return ErrUnknownMember
		}
		var before Ticket
		var generation int32
		s.locked(func() { before, generation = s.newest, s.synced })
		if ticket, err := s.commit(r.ClassicCaller); err == nil {
			s.locked(func() {
				if !ticketBefore(before, ticket) || j.Generation < generation {
					s.t.Errorf("generation %d got ticket %+v after generation %d and ticket %+v", j.Generation, ticket, generation, before)
				}
				if s.commits++; ticketBefore(s.newest, ticket) {
					s.newest = ticket
				}
			})
		}
		if err := s.coordinator().HeartbeatClassic(ctx, r.ClassicCaller, anyone); errors.Is(err, ErrRebalancing) || errors.Is(err, ErrWrongGeneration) || errors.Is(err, ErrUnknownMember) {
			return err
		}
	}
	return nil
}

// Rows: G2, G3
func TestClassicGroupsAgreeUnderFaultsAndSettleAfterwards(t *testing.T) {
	instances := []string{"", "", "", "i1", "i2"}
	for seed := range uint64(5) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inClassicWorld(t, func(t *testing.T, w *classicWorld) {
				s := &classicSim{classicWorld: w, generations: map[int32]string{}, shares: map[string]string{}}
				faults, rng := rand.New(rand.NewPCG(seed, 100)), rand.New(rand.NewPCG(seed, 101))
				w.log.with(func() {
					w.log.fault = func() (bool, bool) { return !s.calm.Load() && faults.IntN(10) == 0, faults.IntN(2) == 0 }
				})
				ctx, cancel := context.WithCancel(t.Context())
				var clients sync.WaitGroup
				defer clients.Wait()
				defer cancel()
				for i, instance := range instances {
					clients.Go(func() { s.client(ctx, rand.New(rand.NewPCG(seed, uint64(i))), instance) })
				}
				for range 30 {
					time.Sleep(time.Duration(rng.IntN(30_000)) * time.Millisecond)
					w.failOver()
				}
				s.calm.Store(true)
				time.Sleep(4 * testRebalance)
				settled, err := w.coordinator().View(ctx, w.name)
				if err != nil || settled.Classic.Phase != Stable || len(settled.Classic.Members) != len(instances) {
					t.Fatalf("without faults the group is %+v, %v, want it stable with all clients", settled.Classic, err)
				}
				w.failOver()
				time.Sleep(2 * testRebalance)
				if g, err := w.coordinator().View(ctx, w.name); err != nil || g.Generation != settled.Generation || g.Classic.Phase != Stable {
					t.Errorf("a failover changed the group to %+v, %v", g, err)
				}
				s.locked(func() {
					if len(s.generations) < 2 || s.commits == 0 {
						t.Errorf("the run had %d generations and %d commits, want several", len(s.generations), s.commits)
					}
				})
			})
		})
	}
}
