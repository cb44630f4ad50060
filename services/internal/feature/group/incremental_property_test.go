package group

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
)

// A history drives one machine with clients whose requests overlap in a random order.
type history struct {
	*testing.T
	*rand.Rand
	m       *machine
	shards  map[string]uint32
	clients []*historyClient
	sent    []Beat
}

type historyClient struct {
	id            string
	epoch         int32
	names         []string
	owned, target []Holding
}

func inHistories(t *testing.T, run func(*history)) {
	for seed := uint64(0); seed < 300 && !t.Failed(); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &history{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), m: newMachine(1, 0, intact)}
			h.shards = map[string]uint32{"a": 1 + h.Uint32N(9), "b": 1 + h.Uint32N(5), "c": 1}
			run(h)
		})
	}
}

func (h *history) group() *Group { return h.m.groups[Name{}] }

func (h *history) deliver(b Beat) (BeatResult, error) {
	next, out, err := h.m.beat(time.Time{}, &b)
	if next != nil {
		h.m.apply(time.Time{}, record{1, next}, 1)
	}
	return out, err
}

func (h *history) beat(c *historyClient, answered bool) {
	owned := map[string][]uint32{}
	for _, held := range c.owned {
		owned[held.Stream] = held.Shards
	}
	b := Beat{
		Member: c.id, Epoch: c.epoch, Names: c.names, Guard: anyone, ReleaseTimeout: time.Minute, resolved: &Subscription{Names: c.names},
		Owned: func(stream string, _ meta.Incarnation) []uint32 { return owned[stream] },
	}
	for _, name := range c.names {
		if h.shards[name] > 0 {
			b.found = append(b.found, StreamState{name, 1, h.shards[name]})
		}
	}
	h.sent = append(h.sent, b)
	if out, err := h.deliver(b); answered && err != nil {
		c.epoch, c.owned, c.target = EpochJoin, nil, nil
	} else if answered {
		c.epoch, c.target = out.Epoch, out.Assigned
	}
}

// step lets one thing happen. A new member subscribes to the names.
func (h *history) step(names []string) {
	if len(h.clients) < 2 || h.IntN(12) == 0 {
		h.clients = append(h.clients, &historyClient{id: fmt.Sprint(h.Uint64()), names: names})
		h.beat(h.clients[len(h.clients)-1], true)
		return
	}
	i := h.IntN(len(h.clients))
	switch c, n := h.clients[i], h.IntN(24); {
	case n < 2:
		c.epoch, h.clients = EpochLeave, slices.Delete(h.clients, i, i+1)
		h.beat(c, true)
		h.sent = slices.DeleteFunc(h.sent, func(b Beat) bool { return b.Member == c.id })
	case n < 4:
		h.m.restartTimers(time.Time{}) // A new coordinator has only what is stored.
	case n < 5:
		h.shards["b"]++
	case n < 6:
		c.names = names
	case n < 13:
		c.owned = c.target
	default:
		h.beat(c, h.IntN(6) > 0)
	}
}

// owned counts the shards that clients process, and checks that none has two owners.
func (h *history) owned() int {
	owners := map[Grant]string{}
	for _, c := range h.clients {
		for _, held := range c.owned {
			for _, shard := range held.Shards {
				same(h.T, owners, Grant{Stream: held.Stream, Shard: shard}, c.id)
			}
		}
	}
	return len(owners)
}

// Rows: G1
func TestDelayedCopiesOfHeartbeatsGiveNoShardTwoOwners(t *testing.T) {
	inHistories(t, func(h *history) {
		for i := 0; i < 200 && !h.Failed(); i++ {
			h.step([][]string{{"a"}, {"a", "b"}, {"b", "c"}, {"a", "b", "c"}}[h.IntN(4)])
			if h.IntN(3) == 0 {
				_, _ = h.deliver(h.sent[max(0, len(h.sent)-1-h.IntN(15))]) // Nobody waits for the answer.
			}
			h.owned()
		}
		wanted := map[string]uint32{}
		for range 8 {
			for _, c := range h.clients {
				h.beat(c, true)
				c.owned = c.target
				for _, name := range c.names {
					wanted[name] = h.shards[name]
				}
			}
		}
		if got, want := h.owned(), int(wanted["a"]+wanted["b"]+wanted["c"]); got != want || h.group().Moving() {
			h.Errorf("without faults the members process %d shards, want %d and no more moves: %+v", got, want, h.group())
		}
	})
}

func TestOnlyTheShardsThatTheBalanceNeedsAreRevoked(t *testing.T) {
	inHistories(t, func(h *history) {
		for i := range 200 {
			h.step([]string{"a", "b", "c"})
			g, held, revoked, needed := h.group(), map[string]int{}, 0, 0
			for _, m := range g.Members {
				for slot := range g.slotsOf(m.ID) {
					if slot.Epoch != 0 && !slot.Recalled {
						held[m.ID]++
						if slot.Next != "" {
							revoked++
						}
					}
				}
			}
			// The members that hold the most get the larger shares.
			for rank, n := range slices.SortedFunc(maps.Values(held), func(a, b int) int { return b - a }) {
				needed += max(0, n-(g.shards()+len(g.Members)-1-rank)/len(g.Members))
			}
			if revoked != needed {
				h.Fatalf("step %d: %d shards are to be revoked, want %d: %+v", i, revoked, needed, g.Streams)
			}
		}
	})
}

func TestTheFirstMemberToFindAStreamGetsOnlyItsShare(t *testing.T) {
	h := &history{T: t, m: newMachine(1, 0, intact), shards: map[string]uint32{}}
	a, b := &historyClient{id: "a", names: []string{"s"}}, &historyClient{id: "b", names: []string{"s"}}
	h.clients = []*historyClient{a, b}
	h.beat(a, true)
	h.beat(b, true)
	h.shards["s"] = 4
	for i, c := range []*historyClient{a, a, b, a} {
		h.beat(c, true)
		c.owned = c.target
		if got, want := h.owned(), []int{0, 0, 2, 4}[i]; got != want {
			t.Fatalf("after heartbeat %d the members own %d shards, want %d", i, got, want)
		}
	}
}
