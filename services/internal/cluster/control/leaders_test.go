package control_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

// Thousands of shards of a lost broker go to others with one transaction each, and
// the controller is not slowed down by those that it has nothing to do with.
func TestLostBrokersShardsGetOtherLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{})
		nodes := w.startAll(brokers("x", "x", "y", "z"))
		w.serve(reduced(3000), 3)
		nodes[1].control(w.cat)
		time.Sleep(5 * time.Second)
		before := w.rows()
		lost := led(before, nodes[0])
		commits := w.calls.commits.Load()

		nodes[0].stop()
		// The end of the lease depends on its last renewal.
		for end := time.Now().Add(lease); time.Now().Before(end) && w.calls.commits.Load() == commits; {
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Second)
		if moved := len(lost) - len(led(w.rows(), nodes[0])); moved < min(len(lost), 512) || moved > 720 {
			t.Errorf("%d of %d shards have another leader after a second, want 512 and about 100 more", moved, len(lost))
		}
		time.Sleep(time.Duration(len(lost)) * time.Second / 100)
		after := w.rows()
		for i, row := range after {
			was := before[i]
			if was.Leader.Broker != nodes[0].row.ID {
				if row.Revision != was.Revision {
					t.Fatalf("shard %s was touched: %+v, before %+v", row.ID, row, was)
				}
				continue
			}
			leader := find(nodes, row.Leader.Broker)
			if leader == nodes[0] || row.Boot != leader.row.Boot || row.Epoch != was.Epoch+1 || !slices.Equal(row.Members, was.Members) {
				t.Fatalf("shard %s: %+v, before %+v", row.ID, row, was)
			}
		}
		if n := w.calls.commits.Load() - commits; n != int64(len(lost)) {
			t.Errorf("%d transactions for %d shards", n, len(lost))
		}
	})
}

// A restart within the lease, or a new lease for the same process, costs nothing: not
// a transaction, nor a look at any shard.
func TestARestartCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{Mover: &mover{}})
		nodes := w.startAll(brokers("x", "y", "z"))
		w.serve(500, 3)
		calls := &counted{KV: w.kv}
		nodes[1].control(w.open(calls, catalog.Twins{}))
		time.Sleep(5 * time.Second)
		commits, reads := calls.commits.Load(), calls.reads.Load()

		nodes[0].stop()
		time.Sleep(time.Second)
		nodes[0] = w.start(nodes[0].row)
		time.Sleep(2 * time.Hour)
		if n := calls.commits.Load() - commits; n != 0 {
			t.Errorf("%d transactions after a restart", n)
		}
		// The registrations are read once an hour and after each change, of which a restart can make two.
		if n := calls.reads.Load() - reads; n > 45 {
			t.Errorf("%d reads in two hours", n)
		}
	})
}

// Rows: D7. A leader that comes back as another copy, inside its lease, gives up first.
func TestD7_AnotherStorageIDLosesItsLeaderships(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z"))
		w.serve(60, 3)
		nodes[1].control(w.cat)
		time.Sleep(5 * time.Second)

		nodes[0].stop()
		wiped := nodes[0].row
		wiped.Storage[0]++
		nodes[0] = w.start(wiped)
		time.Sleep(1500 * time.Millisecond)
		for _, row := range w.rows() {
			if row.Leader.Broker == wiped.ID || len(row.Members) != 3 || row.Members[0].Storage == wiped.Storage {
				t.Fatalf("%+v", row)
			}
		}
	})
}

// Shards that nobody can lead wait, without anybody asking, until a member is back.
func TestShardsWithoutAMemberWaitForOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z", "z"))
		w.serve(100, 2)
		calls := &counted{KV: w.kv}
		nodes[3].control(w.open(calls, catalog.Twins{}))
		time.Sleep(5 * time.Second)
		before := w.rows()

		nodes[0].stop()
		nodes[1].stop()
		time.Sleep(time.Minute)
		waiting := 0
		for _, row := range w.rows() {
			if row.Leader.Broker == "b1" || row.Leader.Broker == "b2" {
				waiting++
				if row.Members[0].Broker != "b1" || row.Members[1].Broker != "b2" {
					t.Errorf("%+v has a member that could lead it", row)
				}
			}
		}
		if waiting == 0 {
			t.Fatal("no shard lost both of its members: the test shows nothing")
		}
		reads := calls.reads.Load()
		time.Sleep(59 * time.Minute)
		if n := calls.reads.Load() - reads; n > 10 {
			t.Errorf("%d reads while nothing changed", n)
		}

		w.start(nodes[1].row)
		time.Sleep(time.Second)
		for i, row := range w.rows() {
			if row.Leader.Broker == "b1" {
				t.Errorf("%+v, before %+v", row, before[i])
			}
		}
	})
}

// Rows: B122. The catalog drops every lease at once; the brokers come back.
func TestLeasesDroppedAtOnceMoveNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z", "z"))
		w.serve(100, 3)
		for _, n := range nodes {
			n.control(w.cat)
		}
		time.Sleep(5 * time.Second)
		before := w.rows()
		// No controller may see some of the leases end before the others.
		for _, n := range nodes {
			n.stop()
		}
		for _, n := range nodes {
			if err := n.session.End(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range nodes {
			time.Sleep(lease / 10)
			w.start(n.row).control(w.cat)
		}
		time.Sleep(time.Minute)
		if d := cmp.Diff(before, w.rows()); d != "" {
			t.Error(d)
		}
	})
}

func TestDrainingBrokerLosesAnEpochThatItGotLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withMover(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z"))
		w.serve(10, 3)
		nodes[1].control(w.cat)
		time.Sleep(5 * time.Second)
		n := nodes[2]
		n.drain(true)
		time.Sleep(time.Minute)
		if _, err := w.cat.Shards().Grant(t.Context(), w.rows()[0], meta.Member{Broker: n.row.ID, Storage: n.row.Storage}, n.row.Boot, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if rows := led(w.rows(), n); len(rows) != 0 {
			t.Errorf("it still leads %d shards", len(rows))
		}
	})
}
