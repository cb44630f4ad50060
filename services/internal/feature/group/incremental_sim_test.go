package group

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
)

// incrementalSim runs members that crash, stall, restart and change their subscriptions, while answers are
// lost, appends fail and the coordinator moves.
type incrementalSim struct {
	*classicWorld
	calm atomic.Bool

	mu       sync.Mutex
	members  [4]simulatedMember
	overlaps int
}

type simulatedMember struct {
	owned map[string][]uint32
	until time.Time // It processes them no longer without a heartbeat.
}

// take makes a member process an assignment, and counts the shards that another one is still processing.
func (s *incrementalSim) take(i int, assigned []Holding, until time.Time) map[string][]uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members[i] = simulatedMember{owned: map[string][]uint32{}, until: until}
	for _, h := range assigned {
		for _, other := range s.members {
			shared := slices.ContainsFunc(other.owned[h.Stream], func(shard uint32) bool { return slices.Contains(h.Shards, shard) })
			if shared && time.Now().Before(other.until) {
				s.overlaps++
			}
		}
		s.members[i].owned[h.Stream] = h.Shards
	}
	return s.members[i].owned
}

func fourShards(names []string, _ bool) (streams []StreamState, _ error) {
	for _, name := range names {
		streams = append(streams, StreamState{name, 1, 4})
	}
	return streams, nil
}

// live is the life of one process of a member.
func (s *incrementalSim) live(ctx context.Context, rng *rand.Rand, i int, assignor string) {
	defer s.take(i, nil, time.Time{})
	var current, target []Holding
	var owned map[string][]uint32
	faulty := func(oneIn int) bool { return !s.calm.Load() && rng.IntN(oneIn) == 0 }
	b := Beat{
		Group: s.name, Member: fmt.Sprint("m", rng.Uint64()), Instance: []string{"", "", "i2", "i3"}[i], Assignor: assignor, Guard: anyone,
		Resolve: fourShards, Claims: simulatedClaims,
		Owned: func(stream string, _ meta.Incarnation) []uint32 { return owned[stream] },
	}
	for full := true; ctx.Err() == nil && !faulty(100); time.Sleep(time.Duration(1+rng.IntN(3000)) * time.Millisecond) {
		b.ReleaseTimeout = 0
		if full {
			b.ReleaseTimeout = testRebalance
		}
		if faulty(20) {
			b.Names = [][]string{{}, {"a"}, {"b"}}[rng.IntN(3)]
		} else if b.Names == nil || rng.IntN(5) == 0 {
			b.Names = []string{"a", "b"}
		}
		if faulty(200) {
			time.Sleep(2 * incrementalSession)
		}
		if faulty(50) {
			s.take(i, nil, time.Time{})
			b.Epoch = []int32{EpochLeave, EpochAway}[i/2]
			_, _ = s.coordinator().Beat(ctx, b) // It may fail.
			return
		}
		out, err := s.coordinator().Beat(ctx, b)
		full = err != nil || faulty(10)
		if errors.Is(err, ErrUnknownMember) || errors.Is(err, ErrFenced) {
			b.Epoch, current, owned = EpochJoin, nil, s.take(i, nil, time.Time{})
		} else if !full {
			if !out.Reported {
				target = out.Assigned
			}
			if !faulty(2) { // Otherwise the application is busy.
				current = target
			}
			b.Epoch, owned = out.Epoch, s.take(i, current, time.Now().Add(incrementalSession))
		}
	}
}

func simulateIncremental(t *testing.T, seed uint64, mutation mutation, mixed bool) (overlaps int) {
	inClassicWorld(t, func(t *testing.T, w *classicWorld) {
		s, faults := &incrementalSim{classicWorld: w}, rand.New(rand.NewPCG(seed, 100))
		w.brokers[0].mutation, w.brokers[1].mutation = mutation, mutation
		w.log.fault = func() (bool, bool) { return !s.calm.Load() && faults.IntN(20) == 0, faults.IntN(2) == 0 }
		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer cancel()
		for i := range s.members {
			clients.Go(func() {
				for rng := rand.New(rand.NewPCG(seed, uint64(i))); ctx.Err() == nil; {
					if mixed && rng.IntN(4) > 0 {
						s.liveClassic(ctx, rng, i)
					} else {
						s.live(ctx, rng, i, []string{Uniform, Range}[seed%2])
					}
				}
			})
		}
		for range 10 {
			time.Sleep(70 * time.Second)
			w.failOver()
		}
		s.calm.Store(true)
		time.Sleep(8 * incrementalSession)
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, m := range s.members {
			if a, b := m.owned["a"], m.owned["b"]; len(a)+len(b) != 2 || seed%2 == 1 && !slices.Equal(a, b) {
				t.Errorf("seed %d: without faults a member has %v, want two shards, of equal numbers with range", seed, m.owned)
			}
		}
		overlaps = s.overlaps
	})
	return overlaps
}

// Rows: G1
func TestIncrementalMembersNeverShareAShardAndSettleAfterFaults(t *testing.T) {
	for seed := range uint64(4) {
		if overlaps := simulateIncremental(t, seed, intact, false); overlaps > 0 {
			t.Errorf("seed %d: two members processed a shard at once %d times, want never", seed, overlaps)
		}
	}
	for _, m := range []mutation{grantBeforeRelease, releaseAnyGrant} {
		if simulateIncremental(t, 1, m, false) == 0 {
			t.Errorf("the simulator does not notice mutation %d", m)
		}
	}
}
