package explore

import (
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"testing"
)

var reach = flag.Int("reach", 0, "how far the explorer goes: 0 is a few seconds, 1 minutes, 2 hours")

func TestMain(m *testing.M) {
	flag.Parse()
	debug.SetGCPercent(400) // states are made and dropped by the million
	os.Exit(m.Run())
}

// worlds are explored whole if the reach goes that far. Each has so many states at least, or
// it is stuck.
var worlds = []struct {
	name  string
	reach int
	in    Options
	least int
}{
	{"elections", 0, Options{Elections: 3, Writes: 1}, 45_000},
	{"new shard", 0, Options{Fresh: true, Elections: 2, Writes: 1}, 2400},
	{"new shard, restart", 0, Options{Fresh: true, Elections: 2, Restarts: 1}, 7000},
	{"new shard, slow disks, power cut", 0, Options{Fresh: true, Elections: 1, Writes: 1, SlowDisks: true, PowerCuts: 1}, 1600},
	{"resend", 0, Options{Elections: 2, Writes: 2, Resend: true}, 5500},
	{"late answers", 0, Options{Elections: 2, Late: true}, 2700},
	{"requests again", 0, Options{Elections: 2, Again: true}, 1400},
	{"restart", 0, Options{Elections: 2, Restarts: 1}, 4800},
	{"power cut", 0, Options{Elections: 2, Writes: 1, PowerCuts: 1}, 14_000},
	{"power cut, periodic", 0, Options{Elections: 1, Writes: 1, PowerCuts: 1, Periodic: true}, 800},
	{"slow disks", 0, Options{Elections: 2, SlowDisks: true}, 4500},
	{"slow disks, power cut", 0, Options{Elections: 1, Writes: 1, SlowDisks: true, PowerCuts: 1}, 2500},
	{"broken log", 0, Options{Elections: 2, Rots: 1}, 2500},
	{"one member", 0, Options{Members: 1, Elections: 3, Writes: 2, PowerCuts: 2, SlowDisks: true}, 1500},
	{"two members", 0, Options{Members: 2, Elections: 3, Writes: 1, PowerCuts: 1}, 4000},
	{"one becomes two or three", 0, Options{Members: 1, Spares: 2, Elections: 1, Writes: 1, Changes: 2, Sizes: true}, 1300},
	{"two become one or three", 0, Options{Members: 2, Spares: 1, Elections: 1, Changes: 2, Sizes: true}, 7500},
	{"another member", 0, Options{Spares: 1, Elections: 1, Changes: 1}, 2500},
	{"a member comes back", 0, Options{Elections: 1, PowerCuts: 1, Periodic: true, Changes: 1}, 1000},

	{"two elections, two records", 1, Options{Elections: 2, Writes: 2}, 10_000},
	{"four elections", 1, Options{Elections: 4, Writes: 1}, 500_000},
	{"three elections, late answers", 1, Options{Elections: 3, Writes: 1, Late: true}, 550_000},
	{"three elections, power cut", 1, Options{Elections: 3, Writes: 1, PowerCuts: 1}, 450_000},
	{"two elections, power cut, periodic", 1, Options{Elections: 2, Writes: 1, PowerCuts: 1, Periodic: true}, 45_000},
	{"two elections, late answers", 1, Options{Elections: 2, Writes: 1, Late: true}, 20_000},
	{"two elections, restart", 1, Options{Elections: 2, Writes: 1, Restarts: 1}, 30_000},
	{"two elections, slow disks", 1, Options{Elections: 2, Writes: 1, SlowDisks: true}, 30_000},
	{"two elections, broken log", 1, Options{Elections: 2, Writes: 1, Rots: 1}, 20_000},
	{"a record, a member comes back", 1, Options{Elections: 1, Writes: 1, PowerCuts: 1, Periodic: true, Changes: 1}, 24_000},
	{"a record, another member", 1, Options{Spares: 1, Elections: 1, Writes: 1, Changes: 1}, 50_000},
	{"two elections, another member", 1, Options{Spares: 1, Elections: 2, Changes: 1}, 190_000},
	{"two elections, two become one or three", 1, Options{Members: 2, Spares: 1, Elections: 2, Changes: 2, Sizes: true}, 145_000},
	{"three become two or four", 1, Options{Spares: 1, Elections: 1, Changes: 1, Sizes: true}, 3000},

	{"five elections", 2, Options{Elections: 5, Writes: 1}, 1_000_000},
	{"four elections, writes", 2, Options{Elections: 4, Writes: 2}, 1_000_000},
	{"four elections, power cut", 2, Options{Elections: 4, Writes: 1, PowerCuts: 1}, 2_000_000},
	{"three elections, power cut, periodic", 2, Options{Elections: 3, Writes: 1, PowerCuts: 1, Periodic: true}, 200_000},
	{"three elections, broken log", 2, Options{Elections: 3, Writes: 1, Rots: 1}, 100_000},
	{"a member leaves and comes back", 2, Options{Spares: 1, Elections: 1, Writes: 1, Changes: 2}, 60_000},
	{"two elections and a record, another member", 2, Options{Spares: 1, Elections: 2, Writes: 1, Changes: 1}, 500_000},
	{"five members", 2, Options{Members: 5, Elections: 2}, 50_000},
}

// Every state of small worlds.
// Rows: E2, E14, E16, E17, E20, E22, E23, E24, E27, E28, E33, D5
func TestExplore(t *testing.T) {
	for _, w := range worlds {
		if w.reach > *reach {
			continue
		}
		t.Run(w.name, func(t *testing.T) {
			t.Parallel()
			r, err := Run(w.in)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%s: %v", w.name, r)
			if !r.Complete || r.States < w.least {
				t.Errorf("want at least %d states, and all of them: the model is stuck", w.least)
			}
			if w.in.Changes > 0 && r.Moves == 0 {
				t.Error("no change of members ever landed")
			}
		})
	}
}

func TestWays(t *testing.T) {
	all := map[string]bool{}
	for _, w := range ways(3, 4) {
		all[fmt.Sprint(w)] = true
		if w[3] != 3 {
			t.Errorf("%v names a node that keeps its name", w)
		}
	}
	if len(all) != 6 {
		t.Errorf("got %v", all)
	}
}
