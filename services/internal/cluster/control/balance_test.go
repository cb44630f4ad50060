package control_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/cluster/control"
)

// A broker that was gone and is back leads nothing; it gets its share again, slowly,
// with no more handovers than that takes, and then all is quiet.
func TestLeadersAreEvenedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z"))
		w.serve(900, 3)
		nodes[1].control(w.cat)
		time.Sleep(time.Hour)
		if n := len(led(w.rows(), nodes[0])); n < 225 {
			t.Fatalf("hashing gave one of three brokers %d of 900 shards", n)
		}
		nodes[0].stop()
		time.Sleep(time.Minute)
		nodes[0] = w.start(nodes[0].row)
		time.Sleep(50 * time.Second)
		if n := len(led(w.rows(), nodes[0])); n != 0 {
			t.Errorf("%d shards came back at once", n)
		}
		commits := w.calls.commits.Load()
		time.Sleep(15 * time.Second)
		if n := len(led(w.rows(), nodes[0])); n == 0 || n > 120 {
			t.Errorf("%d shards came back in five seconds, want at most 20 a second", n)
		}
		time.Sleep(time.Hour)
		rows := w.rows()
		for _, n := range nodes {
			if led := len(led(rows, n)); led < 290 || led > 310 {
				t.Errorf("%s leads %d of 900 shards", n.row.ID, led)
			}
		}
		if n := w.calls.commits.Load() - commits; n > 310 {
			t.Errorf("%d handovers to even out 300", n)
		}
	})
}
