package group

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
)

// The simulator runs real coordinators and model members in one goroutine, on a simulated log,
// network and clock. A seed decides every delay, loss, duplicate, failover, pause, restore and abandon.

var seeds = flag.Int("seeds", 100, "number of seeds for the simulator")

const (
	simSteps   = 1500
	simSession = 4 * time.Second
	simRelease = 3 * time.Second
)

// Rows: G1, G2, G3, G6, B137, B145
func TestSimulator(t *testing.T) {
	for seed := range *seeds {
		if violation := simulate(uint64(seed), intact); violation != "" {
			t.Fatalf("seed %d: %s", seed, violation)
		}
	}
}

// Rows: G1, G2, G3, G6
func TestSimulatorCatchesEveryMutation(t *testing.T) {
	rules := map[mutation]string{
		grantBeforeRelease: "G1", releaseAnyGrant: "G1", expireSlowMemberAtOnce: "G1", answerWithoutConfirming: "G1", serveWithoutAnnouncing: "G1",
		expireOnLoad: "G1", grantAtOnceAfterAbandon: "G1", answerBeforeDurable: "G2", trimBeforeRewriting: "G2",
		stampWithoutChecking: "G3", stampWithoutLineage: "G3", countGenerationsPerGroup: "G3",
		keepMembersAcrossLineages: "G6", keepDeletedStreams: "G6",
	}
	// The search for a rare violation begins at a seed that has shown it.
	first := map[mutation]int{expireSlowMemberAtOnce: 104, serveWithoutAnnouncing: 1196}
	for m := intact + 1; m <= keepDeletedStreams; m++ {
		caught := false
		for seed := first[m]; seed < first[m]+2000 && !caught; seed++ {
			violation := simulate(uint64(seed), m)
			if caught = strings.HasPrefix(violation, rules[m]+":"); caught {
				t.Logf("mutation %d, seed %d: %s", m, seed, violation)
			}
		}
		if !caught {
			t.Errorf("no seed shows that mutation %d breaks %s", m, rules[m])
		}
	}
}

type world struct {
	rng      *rand.Rand
	now      time.Time
	mutation mutation
	calm     bool // No more faults are injected.

	log     simLog
	leader  int
	brokers [3]*Coordinator
	busy    [3]bool // The broker is paused in the middle of an operation.
	network []func()

	streams map[string]StreamState
	groups  []Name // They share one partition.
	members []*simMember
	ids     int

	truth
}

// simulate returns the first violation, or "".
func simulate(seed uint64, m mutation) string {
	w := &world{rng: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1, 0), mutation: m, log: simLog{lineage: 1}, truth: newTruth()}
	w.streams = map[string]StreamState{"a": {"a", 1, 4}, "b": {"b", 1, 2}}
	for i := 0; len(w.groups) < 2; i++ {
		if name := (Name{"n", fmt.Sprint("g", i)}); name.Partition() == 0 {
			w.groups = append(w.groups, name)
		}
	}
	for i := range w.brokers {
		w.restart(i)
	}
	for i := range 2 + w.rng.IntN(4) {
		w.members = append(w.members, &simMember{w: w, group: w.groups[i/3], reads: [][]string{{"a"}, {"a", "b"}, {"a", "b"}, {"b"}}[w.rng.IntN(4)]})
	}
	for i := 0; i < simSteps && w.violation == ""; i++ {
		w.step()
	}
	w.settle()
	return w.violation
}

func (w *world) restart(broker int) {
	c := New(Options{Log: logView{w, broker}, Catalog: w, Logger: slog.New(slog.DiscardHandler)})
	c.now, c.rewriteBytes, c.mutation = func() time.Time { return w.now }, 8<<10, w.mutation
	w.brokers[broker] = c
}

// Shards implements Catalog.
func (w *world) Shards(_ context.Context, name meta.StreamName, incarnation meta.Incarnation, _ bool) (uint32, error) {
	if s := w.streams[name.Name]; s.Incarnation == incarnation {
		return s.Shards, nil
	}
	return 0, nil
}

// chance is true once in n times while faults are injected.
func (w *world) chance(n int) bool { return !w.calm && w.rng.IntN(n) == 0 }

// send puts a message on the network, which may lose or repeat it.
func (w *world) send(deliver func()) {
	if w.chance(30) {
		return
	}
	if w.network = append(w.network, deliver); w.chance(15) {
		w.network = append(w.network, deliver)
	}
}

// deliver delivers a message, usually the newest one, so that some wait for long.
func (w *world) deliver() {
	if i := len(w.network) - 1; i >= 0 {
		if w.chance(5) {
			i = w.rng.IntN(i + 1)
		}
		message := w.network[i]
		w.network = slices.Delete(w.network, i, i+1)
		message()
	}
}

// on runs an operation on a broker, unless that broker is paused.
func (w *world) on(broker int, operation func(context.Context, *Coordinator)) {
	if !w.busy[broker] {
		w.busy[broker] = true
		operation(context.Background(), w.brokers[broker])
		w.busy[broker] = false
	}
}

// pause lets the rest of the world run while a broker is in the middle of an operation.
func (w *world) pause() {
	if w.chance(60) {
		for range w.rng.IntN(100) {
			w.step()
		}
	}
}

func (w *world) step() {
	broker := w.rng.IntN(len(w.brokers))
	switch n := w.rng.IntN(1000); {
	case n < 480:
		w.deliver()
	case n < 730:
		w.members[w.rng.IntN(len(w.members))].act()
	case n < 850:
		w.now = w.now.Add(time.Duration(w.rng.Int64N(int64(400 * time.Millisecond))))
	case n < 950:
		w.on(broker, func(ctx context.Context, c *Coordinator) { c.partitions[0].expire(ctx, 0) })
	case n < 975:
		w.administer()
	case n < 990:
		w.leader = broker
	case n < 996 && !w.busy[broker]:
		w.restart(broker)
	case n == 996:
		old := w.streams[[]string{"a", "b"}[w.rng.IntN(2)]]
		w.streams[old.Name] = StreamState{old.Name, old.Incarnation + 1, 1 + w.rng.Uint32N(5)}
	case n == 997:
		w.restore()
	}
	w.checkOwners()
}

// administer describes, resets or deletes a group.
func (w *world) administer() {
	name, stream := w.groups[w.rng.IntN(2)], w.streams[[]string{"a", "b"}[w.rng.IntN(2)]]
	w.on(w.leader, func(ctx context.Context, c *Coordinator) {
		switch w.rng.IntN(3) {
		case 0:
			a, b := w.streams["a"], w.streams["b"]
			g, _ := c.Get(ctx, name) // A failure shows nothing.
			for _, current := range []StreamState{a, b} {
				if g != nil && g.stream(current.Name) != nil && g.stream(current.Name).Incarnation < current.Incarnation {
					w.violate("G6: group %s still has a deleted incarnation of stream %s", name, current.Name)
				}
			}
		case 1:
			before := w.grantCount
			if stamps, err := c.Stamps(ctx, Commit{Group: name, Stream: stream.Name, Incarnation: stream.Incarnation}); err == nil {
				w.checkStamp(shardID{name, stream.Name, stream.Incarnation, 0}, issued{2*before + 1, 2*w.grantCount + 1, stamps[0]})
			}
		default:
			_ = c.Forget(ctx, name, []string{"a", "b"}) // It is usually refused.
		}
	})
}

// settle stops the faults, and checks that the groups become complete, balanced and still.
func (w *world) settle() {
	w.calm = true
	run := func(d time.Duration) {
		for end := w.now.Add(d); w.now.Before(end) && w.violation == ""; w.now = w.now.Add(500 * time.Millisecond) {
			for _, m := range w.members {
				m.act()
				for len(w.network) > 0 {
					w.deliver()
				}
			}
			w.brokers[w.leader].partitions[0].expire(context.Background(), 0)
			w.checkOwners()
		}
	}
	run(5 * simSession)
	tail := w.log.tail()
	if run(2 * simSession); w.log.tail() != tail {
		w.violate("progress: heartbeats of a settled group were stored")
	}
	for _, m := range w.members {
		for _, stream := range m.reads {
			shards := 0
			for _, other := range w.members {
				if n := other.activeIn(stream); other.group == m.group && n > 0 {
					if shards += n; len(other.active) > len(m.active)+1 {
						w.violate("progress: member %s has %d shards, and %s only %d", other.id, len(other.active), m.id, len(m.active))
					}
				}
			}
			if want := int(w.streams[stream].Shards); shards != want {
				w.violate("progress: %d shards of stream %s are processed, want %d", shards, stream, want)
			}
		}
	}
}
