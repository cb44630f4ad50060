package control_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

// flaky loses requests and answers of transactions, and delivers some much later.
type flaky struct {
	kvstore.KV
	mu     sync.Mutex
	chance *rand.Rand
	late   *sync.WaitGroup // of the world
}

func (f *flaky) draw(n int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.chance.IntN(n)
}

func (f *flaky) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	lost := meta.Errorf(meta.ErrUnknown, "the answer was lost")
	switch f.draw(30) {
	case 0:
		return kvstore.Result{}, lost
	case 1:
		_, _ = f.KV.Commit(ctx, t)
		return kvstore.Result{}, lost
	case 2:
		delay := time.Duration(f.draw(20_000)) * time.Millisecond
		f.late.Go(func() {
			time.Sleep(delay)
			_, _ = f.KV.Commit(context.WithoutCancel(ctx), t)
		})
		return kvstore.Result{}, lost
	case 3:
		return kvstore.Result{}, meta.Errorf(meta.ErrUnavailable, "no connection")
	}
	return f.KV.Commit(ctx, t)
}

// Brokers with a controller each are killed, restarted, wiped and drained at random,
// over a catalog that loses answers. Once all are back, every shard of which one copy
// is left has its members, all of them current, and a leader that can lead.
func TestAllIsWellInTheEnd(t *testing.T) {
	seeds := []uint64{0, 1, 2, 3, 4, 5, 6, 7, 77, rand.Uint64()} // the last one is new each time
	if testing.Short() {
		seeds = seeds[:2]
	} else if !*allSeeds {
		seeds = slices.Delete(seeds, 3, 8)
	}
	lost := 0
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { lost += mishaps(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
	if lost > len(seeds)*shards/4 {
		t.Errorf("%d of %d shards lost every copy: the test shows little", lost, len(seeds)*shards)
	}
}

var allSeeds = flag.Bool("all-seeds", false, "run the random faults with ten seeds instead of five")

const shards = 40

// mishaps returns how many shards have no copy left.
func mishaps(t *testing.T, chance *rand.Rand) (lost int) {
	w, _ := withMover(t, control.Options{ReplaceAfter: time.Minute, DrainAfter: 5 * time.Second})
	kv := &flaky{KV: w.calls, chance: rand.New(rand.NewPCG(chance.Uint64(), 1)), late: &w.tasks}
	start := func(row catalog.BrokerRow) *node {
		row.Draining = false
		n := w.start(row)
		n.control(w.open(kv, catalog.Twins{}))
		return n
	}
	var nodes []*node
	for _, row := range brokers("x", "x", "y", "y", "z") {
		nodes = append(nodes, start(row))
	}
	w.serve(shards, 3)
	up := []bool{true, true, true, true, true}
	last := w.rows()
	for range 60 {
		i := chance.IntN(len(nodes))
		switch n := nodes[i]; {
		case !up[i]:
			if chance.IntN(4) == 0 {
				n.row.Storage[1]++
			}
			nodes[i], up[i] = start(n.row), true
		case chance.IntN(4) == 0:
			n.drain(true)
		default:
			n.stop()
			up[i] = false
		}
		time.Sleep(time.Duration(chance.IntN(20_000)) * time.Millisecond)
		now := w.rows()
		for j := range now {
			if now[j].Epoch < last[j].Epoch || now[j].Lineage != last[j].Lineage {
				t.Fatalf("%+v, before %+v", now[j], last[j])
			}
		}
		last = now
	}
	for i, n := range nodes {
		if up[i] {
			n.drain(false)
		} else {
			nodes[i] = start(n.row)
		}
	}
	time.Sleep(10 * time.Minute)

	current := func(m meta.Member) bool { return find(nodes, m.Broker).row.Storage == m.Storage }
	for _, row := range w.rows() {
		if !slices.ContainsFunc(row.Members, current) {
			lost++
			continue // only an operator can help
		}
		if !current(row.Leader) || len(row.Members) != 3 || slices.ContainsFunc(row.Members, func(m meta.Member) bool { return !current(m) }) {
			t.Errorf("%+v", row)
		}
	}
	return lost
}
