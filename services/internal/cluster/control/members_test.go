package control_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

// withMover is a world whose leaders change members when they are asked to.
func withMover(t *testing.T, opt control.Options) (*world, *mover) {
	m := &mover{}
	opt.Mover = m
	w := newWorld(t, opt)
	m.cat = w.cat
	return w, m
}

// wellPlaced holds each shard against what a member must be.
func wellPlaced(t *testing.T, rows []catalog.ShardRow, nodes []*node, copies, zones int) {
	t.Helper()
	for _, row := range rows {
		in := map[string]bool{}
		for _, m := range row.Members {
			i := slices.IndexFunc(nodes, func(n *node) bool { return n.row.ID == m.Broker && n.row.Storage == m.Storage })
			if i < 0 {
				t.Fatalf("%+v: member %s should have gone", row, m)
			}
			in[nodes[i].row.Zone] = true
		}
		if len(row.Members) != copies || len(in) != zones {
			t.Fatalf("%+v: %d members in %d zones, want %d in %d", row, len(row.Members), len(in), copies, zones)
		}
	}
}

// A broker that is gone for long is replaced, across zones; one that comes back in
// time is not.
func TestALostMemberIsReplacedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, m := withMover(t, control.Options{})
		nodes := w.startAll(brokers("x", "x", "y", "z"))
		w.serve(200, 3)
		nodes[1].control(w.cat)
		time.Sleep(5 * time.Second)

		nodes[0].stop()
		time.Sleep(4 * time.Minute)
		nodes[0] = w.start(nodes[0].row)
		time.Sleep(10 * time.Minute)
		if n := m.moves.Load(); n != 0 {
			t.Errorf("%d moves although the broker came back in time", n)
		}
		nodes[0].stop()
		time.Sleep(5*time.Minute + lease + time.Second)
		wellPlaced(t, w.rows(), nodes[1:], 3, 3)
		if ids, err := w.cat.Shards().Holders(t.Context()); err != nil || slices.Contains(ids, nodes[0].row.ID) {
			t.Errorf("%v still hold something, %v", ids, err)
		}
	})
}

// Rows: D4, D12. A wiped broker joins again as a newcomer: first it gives up what it
// led, then each leader admits its new copy.
func TestD12_AWipedBrokerJoinsAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, m := withMover(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z", "z"))
		w.serve(100, 3)
		nodes[1].control(w.cat)
		time.Sleep(5 * time.Second)
		held := int64(0)
		for _, row := range w.rows() {
			if _, ok := row.Member(nodes[0].row.ID); ok {
				held++
			}
		}
		nodes[0].stop()
		nodes[0].row.Storage[0]++
		nodes[0] = w.start(nodes[0].row)
		time.Sleep(10 * time.Second)
		rows := w.rows()
		wellPlaced(t, rows, nodes, 3, 3)
		if n := m.moves.Load(); n != held || len(led(rows, nodes[0])) != 0 {
			t.Errorf("%d moves for %d copies; it leads %d shards", n, held, len(led(rows, nodes[0])))
		}
	})
}

// A planned restart: leaderships leave at once, copies stay. Then a broker that is to
// go for good: its copies move too, and it holds nothing in the end.
func TestDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, m := withMover(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z", "z"))
		w.serve(100, 3)
		nodes[1].control(w.cat)
		time.Sleep(5 * time.Second)

		n := nodes[3]
		n.drain(true)
		time.Sleep(time.Second)
		if rows := led(w.rows(), n); len(rows) != 0 {
			t.Fatalf("it still leads %d shards", len(rows))
		}
		n.stop()
		nodes[3] = w.start(n.row)
		time.Sleep(10 * time.Minute)
		if n := m.moves.Load(); n != 0 {
			t.Errorf("%d moves for a restart", n)
		}

		nodes[3].drain(true)
		time.Sleep(time.Minute)
		wellPlaced(t, w.rows(), nodes[:3], 3, 3)
	})
}

// The only copy of a shard drains: another joins, leads, and then the first leaves.
func TestDrainOfALoneMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withMover(t, control.Options{Copies: 1})
		nodes := w.startAll(brokers("x", "y"))
		w.serve(20, 1)
		nodes[1].control(w.cat)
		time.Sleep(5 * time.Second)
		nodes[0].drain(true)
		time.Sleep(time.Minute)
		wellPlaced(t, w.rows(), nodes[1:], 1, 1)
	})
}

// A cluster that grows from one broker to four gives each shard its three members.
func TestShardsGrowWithTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withMover(t, control.Options{})
		all := brokers("x", "y", "z", "z")
		nodes := []*node{w.start(all[0])}
		w.serve(50, 3)
		nodes[0].control(w.cat)
		time.Sleep(time.Hour)
		for i, row := range all[1:] {
			nodes = append(nodes, w.start(row))
			time.Sleep(time.Minute)
			copies := min(i+2, 3)
			wellPlaced(t, w.rows(), nodes, copies, copies)
		}
	})
}

// Leaders that refuse for a while are asked again, less and less often.
func TestAMoveThatFailsIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, m := withMover(t, control.Options{})
		nodes := w.startAll(brokers("x", "y"))
		w.serve(1, 2)
		nodes[0].control(w.cat)
		time.Sleep(5 * time.Second)
		m.refuse.Store(true)
		nodes = append(nodes, w.start(brokers("x", "y", "z")[2]))
		time.Sleep(time.Hour)
		if n := m.moves.Load(); n < 20 || n > 100 {
			t.Errorf("asked %d times in an hour", n)
		}
		m.refuse.Store(false)
		time.Sleep(3 * time.Minute)
		wellPlaced(t, w.rows(), nodes, 3, 3)
	})
}

// Moves that failed for long are tried again as soon as a broker comes.
func TestAnArrivalEndsTheWaitAfterFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, m := withMover(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z"))
		w.serve(3, 3)
		nodes[2].control(w.cat)
		time.Sleep(5 * time.Second)
		m.refuse.Store(true)
		nodes[0].stop()
		nodes[1].stop()
		nodes[1].row.Storage[0]++
		nodes[1] = w.start(nodes[1].row)
		time.Sleep(130 * time.Second)
		nodes[0] = w.start(nodes[0].row)
		m.refuse.Store(false)
		time.Sleep(5 * time.Second)
		wellPlaced(t, w.rows(), nodes, 3, 3)
	})
}

// Two brokers go at once, and one is back as another copy while the other, a leader, is still waited
// for. Nobody else has to come for it to be a member again.
func TestAStrangerIsTakenInOnceALostLeaderIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withMover(t, control.Options{Patience: 10 * time.Second})
		nodes := w.startAll(brokers("x", "y", "z"))
		w.serve(12, 3)
		nodes[2].control(w.cat)
		time.Sleep(5 * time.Second)
		nodes[1].stop()
		time.Sleep(time.Second)
		nodes[0].stop()
		time.Sleep(lease + time.Second)
		back := nodes[1].row
		back.Storage[0]++
		w.start(back)
		time.Sleep(time.Minute)
		for _, row := range w.rows() {
			if m, _ := row.Member(back.ID); m.Storage != back.Storage {
				t.Errorf("%s has the members %v", row.ID, row.Members)
			}
		}
	})
}
