package control_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

// grown is a cluster of three brokers with 48 shards, to which a fourth has just been added.
type grown struct {
	*world
	nodes   []*node
	mover   *mover
	own     *counted // The calls of the first controller.
	problem atomic.Pointer[string]
}

func grow(t *testing.T, rate float64, replicas int) *grown {
	g := &grown{world: newWorld(t, control.Options{RebalanceRate: rate, Copies: replicas, Progress: control.NewProgress(prometheus.NewRegistry())})}
	g.mover = &mover{cat: g.cat}
	g.problem.Store(new(""))
	g.opt.Mover, g.opt.Unhealthy = g.mover, func(context.Context) (string, error) { return *g.problem.Load(), nil }
	rows := brokers("x", "x", "x", "x")
	g.nodes = g.startAll(rows[:3])
	g.own = &counted{KV: g.kv}
	g.nodes[0].control(g.open(g.own, catalog.Twins{}))
	time.Sleep(time.Second)
	g.serve(48, replicas)
	time.Sleep(time.Hour)
	g.nodes = append(g.nodes, g.start(rows[3]))
	return g
}

// expectAfter waits, and then checks how many replicas the fourth broker holds.
func (g *grown) expectAfter(wait time.Duration, least, most int) (leads int) {
	g.t.Helper()
	time.Sleep(wait)
	leads, holds, err := catalogtest.Load(g.t.Context(), g.cat, "b4")
	if err != nil || holds < least || holds > most {
		g.t.Fatalf("the new broker holds %d replicas (error %v), want %d to %d", holds, err, least, most)
	}
	return leads
}

func (g *grown) expectPaused(reason string) {
	g.t.Helper()
	if r := g.opt.Progress.Current(); !strings.Contains(r.Paused, reason) || r.Replicas == 0 {
		g.t.Errorf("progress = %+v, want replicas that wait because of %q", r, reason)
	}
}

func TestNewBrokerGetsItsShareAtTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := grow(t, 2, 3)
		g.expectAfter(9*time.Second, 0, 0)
		g.expectAfter(5500*time.Millisecond, 10, 10)
		if r := g.opt.Progress.Current(); r.Replicas != 26 || r.Leaders < 12 || r.Paused != "" {
			t.Errorf("progress = %+v, want 26 replicas and at least 12 leaders under way", r)
		}
		if leads := g.expectAfter(20*time.Second, 36, 36); leads != 12 || g.mover.moves.Load() != 36 {
			t.Errorf("the new broker leads %d shards after %d moves, want 12 after 36", leads, g.mover.moves.Load())
		}
		reads, commits := g.own.reads.Load(), g.own.commits.Load()
		time.Sleep(30 * time.Minute)
		if r, c := g.own.reads.Load()-reads, g.own.commits.Load()-commits; r+c > 0 || g.opt.Progress.Current() != (control.Rebalancing{}) {
			t.Errorf("a balanced cluster made %d reads and %d commits with progress %+v, want none", r, c, g.opt.Progress.Current())
		}
	})
}

func TestRebalancing(t *testing.T) {
	for _, c := range []struct {
		name     string
		rate     float64
		replicas int
		run      func(*grown)
	}{
		{"is off", 0, 3, func(g *grown) { g.expectAfter(time.Hour, 0, 0) }},
		{"is slower than one move a second", 0.1, 3, func(g *grown) { g.expectAfter(55*time.Second, 5, 5) }},
		{"moves single replicas", 4, 1, func(g *grown) {
			g.expectAfter(time.Minute, 12, 12)
			for _, row := range g.rows() {
				if len(row.Members) != 1 {
					g.t.Errorf("shard %s has members %v, want one", row.ID, row.Members)
				}
			}
		}},
		{"pauses while the cluster is unhealthy", 1, 3, func(g *grown) {
			g.expectAfter(14500*time.Millisecond, 5, 5)
			g.problem.Store(new("a shard is offline"))
			g.expectAfter(time.Hour, 5, 5)
			g.expectPaused("offline")
			g.problem.Store(new(""))
			g.expectAfter(time.Minute, 36, 36)
		}},
		{"pauses while a broker is away", 1, 3, func(g *grown) {
			g.nodes[1].stop()
			g.expectAfter(4*time.Minute, 0, 0)
			g.start(g.nodes[1].row)
			g.expectAfter(time.Minute, 36, 36)
		}},
		{"resumes when a lost broker has been replaced", 4, 3, func(g *grown) {
			g.start(broker("b5", "x"))
			g.start(broker("b6", "x"))
			g.nodes[1].stop()
			g.expectAfter(4*time.Minute, 0, 0)
			g.expectAfter(3*time.Minute, 28, 29)
		}},
		{"gives nothing to a draining broker", 4, 3, func(g *grown) {
			g.nodes[3].drain(true)
			g.expectAfter(time.Hour, 0, 0)
			g.nodes[3].drain(false)
			g.expectAfter(time.Minute, 36, 36)
		}},
		{"is finished by the next controller", 1, 3, func(g *grown) {
			g.nodes[1].control(g.cat)
			g.expectAfter(29500*time.Millisecond, 20, 20)
			g.nodes[0].stop()
			time.Sleep(2 * lease)
			g.start(g.nodes[0].row)
			if leads := g.expectAfter(time.Minute, 36, 36); leads != 12 || g.mover.moves.Load() != 36 {
				g.t.Errorf("the new broker leads %d shards after %d moves, want 12 after 36", leads, g.mover.moves.Load())
			}
		}},
		{"backs off while moves fail", 4, 3, func(g *grown) {
			g.mover.refuse.Store(true)
			g.expectAfter(10*time.Minute, 0, 0)
			if n := g.mover.moves.Load(); n > 60 {
				g.t.Errorf("%d moves were tried in ten minutes, want at most 60", n)
			}
			g.mover.refuse.Store(false)
			g.expectAfter(10*time.Minute, 36, 36)
		}},
		{"skips shards that hibernate after the plan", 1, 3, func(g *grown) {
			g.expectAfter(10500*time.Millisecond, 1, 1)
			asleep := 0
			for _, row := range g.rows()[1:17] {
				if _, err := g.cat.Shards().Hibernate(g.t.Context(), row, row.Leader, row.Boot, catalog.Base{}, 0, 0); err != nil {
					g.t.Fatal(err)
				}
			}
			g.expectAfter(time.Minute, 24, 24)
			for _, row := range g.rows() {
				if row.State == catalog.ShardHibernating {
					asleep++
				}
			}
			if moves := g.mover.moves.Load(); asleep != 16 || moves > 26 {
				g.t.Errorf("%d shards hibernate after %d moves, want 16 after at most 26", asleep, moves)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { c.run(grow(t, c.rate, c.replicas)) })
		})
	}
}
