package broker_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// One broker's clock jumps, forth or back, and is set right again later. Records that it
// takes as a leader are not dated by it, so that nothing is too old afterwards, and nothing
// stands still: producers go on, leaders change, copies that were away catch up.
//
// Rows: C8, B119, B118
func TestC8_OneClockJumps(t *testing.T) {
	jumps := []time.Duration{time.Hour, -time.Hour, 365 * 24 * time.Hour, -365 * 24 * time.Hour}
	for _, jump := range nodetest.Sized(jumps, jumps[1:3]) {
		t.Run(fmt.Sprint(jump), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				off, j := make([]atomic.Int64, 3), &journal{}
				c := trio(t, nodetest.Options{Logger: j.Logger()}, func(n *nodetest.Node, o *node.Options) {
					o.Now = func() time.Time { return time.Now().Add(time.Duration(off[index(n)].Load())) }
				})
				id := c.Nodes[0].Create("logs/app")
				p := producer(5)
				first := p.next("0")
				mustSendTo(t, c, id, first)
				values := []string{"0"}
				right := func() bool { // whether the leader's clock is
					return off[slices.Index(c.Nodes, c.Leader(id))].Load() == 0
				}
				add := func() {
					t.Helper()
					v := fmt.Sprint(len(values))
					before := right()
					r := mustSendTo(t, c, id, p.next(v))
					values = append(values, v)
					if age := time.Since(time.UnixMicro(int64(r.Time))); age < -time.Millisecond || age > 10*time.Minute || before && right() && age > time.Minute {
						t.Errorf("record %s was dated %v ago", v, age)
					}
				}
				for i, n := range c.Nodes {
					c.Lead(n, id)
					add()
					off[i].Store(int64(jump))
					for range 3 {
						add()
						time.Sleep(time.Minute)
					}
					if !j.Has("clock is off") {
						t.Error("nobody was told")
					}
					other := c.Nodes[(i+1)%3]
					stops["killed"](other)
					other.Start()
					add()
					c.Lead(other, id)
					add()
					c.Lead(n, id)
					add()
					time.Sleep(time.Minute)
					stops["killed"](n)
					n.Start() // it starts with that clock
					time.Sleep(10 * time.Second)
					c.Lead(n, id)
					add()
					off[i].Store(0)
					time.Sleep(10 * time.Second)
					add()
				}
				if r := mustSendTo(t, c, id, first); !r.Duplicate {
					t.Errorf("the producer was forgotten: %+v", r)
				}
				want(t, c.Nodes.Read(id, 0), values...)
				c.Nodes.Archive(id, "archived")
			})
		})
	}
}
