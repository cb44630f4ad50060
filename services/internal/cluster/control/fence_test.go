package control_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

// grants hooks into the transactions that write shards' rows.
type grants struct {
	kvstore.KV
	before func()
}

func (g *grants) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if slices.ContainsFunc(t.Then, func(op kvstore.Op) bool { return strings.HasPrefix(op.Key, "shards/") }) {
		g.before()
		ctx = context.WithoutCancel(ctx) // it is on its way, whatever the sender learns meanwhile
	}
	return g.KV.Commit(ctx, t)
}

// Rows: B124. A controller is paused in the middle of a grant, for longer than its
// lease. Meanwhile the leader that it took for lost is back, so that nothing but the
// election speaks against what it is about to write.
func TestAPausedControllerChangesNothing(t *testing.T) {
	run := func(t *testing.T, twins catalog.Twins) (changed bool) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, control.Options{})
			nodes := w.startAll(brokers("x", "y", "z"))
			w.serve(1, 3)
			was := w.rows()[0]
			leader := find(nodes, was.Leader.Broker)
			next, _ := control.Successor(was, brokers("x", "y", "z"), leader.row.ID)
			heir := find(nodes, next.ID)
			old := nodes[slices.IndexFunc(nodes, func(n *node) bool { return n != leader && n != heir })]

			paused, resume := make(chan struct{}), make(chan struct{})
			old.control(w.open(&grants{KV: w.kv, before: func() { close(paused); <-resume }}, twins))
			time.Sleep(5 * time.Second)
			heir.control(w.cat)
			leader.stop()
			<-paused
			w.start(leader.row)
			if err := old.session.End(t.Context()); err != nil { // as its time is up
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			if now := w.rows()[0]; now.Revision != was.Revision {
				t.Fatalf("the test is not as it says: %+v", now)
			}
			close(resume)
			time.Sleep(time.Minute)
			changed = w.rows()[0].Revision != was.Revision
		})
		return changed
	}
	if run(t, catalog.Twins{}) {
		t.Error("it granted an epoch after its election was over")
	}
	if !run(t, catalog.Twins{ControlDeposed: true}) {
		t.Error("the twin went unnoticed")
	}
}

// Rows: E25. A member changes between a controller's reading and its grant.
func TestE25_AControllerWithAnOldReading(t *testing.T) {
	run := func(t *testing.T, twins catalog.Twins) (kept bool) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, control.Options{Copies: 1})
			nodes := w.startAll(brokers("x", "y", "z", "z"))
			w.serve(1, 3)
			was := w.rows()[0]
			leader := find(nodes, was.Leader.Broker)
			newcomer := nodes[slices.IndexFunc(nodes, func(n *node) bool { _, in := was.Member(n.row.ID); return !in })]
			members := append([]meta.Member{was.Leader}, meta.Member{Broker: newcomer.row.ID, Storage: newcomer.row.Storage})

			meanwhile := sync.OnceFunc(func() {
				if _, err := w.cat.Shards().ChangeMembers(t.Context(), was, was.Leader, was.Boot, members, 10); err != nil {
					t.Error(err)
				}
			})
			newcomer.control(w.open(&grants{KV: w.kv, before: meanwhile}, twins))
			time.Sleep(time.Second)
			leader.stop()
			time.Sleep(time.Minute)
			now := w.rows()[0]
			if now.Leader == was.Leader {
				t.Fatalf("no other leader: %+v", now)
			}
			_, kept = now.Member(newcomer.row.ID)
			kept = kept && now.Committed == 10
		})
		return kept
	}
	if !run(t, catalog.Twins{}) {
		t.Error("the grant undid a change of members")
	}
	if run(t, catalog.Twins{GrantUnguarded: true}) {
		t.Error("the twin went unnoticed")
	}
}

// Rows: E26. Answers are lost, and transactions land when nobody expects them.
func TestE26_LateGrantsNeverLand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z"))
		w.serve(200, 3)
		nodes[1].control(w.cat)
		time.Sleep(5 * time.Second)
		before := w.rows()
		faults := []memkv.Fault{memkv.LandLate, memkv.LoseAnswer, memkv.LoseRequest, memkv.Pass, memkv.FailCommit, memkv.Pass, memkv.LandLate, memkv.LandLate}
		for range 4 {
			w.kv.Inject(faults...)
		}
		nodes[0].stop()
		time.Sleep(lease + 10*time.Second)
		if n := w.kv.Land(); n != 0 {
			t.Errorf("%d transactions landed after they were settled", n)
		}
		for i, row := range w.rows() {
			want := before[i].Epoch
			if before[i].Leader.Broker == nodes[0].row.ID {
				want++
			}
			if row.Leader.Broker == nodes[0].row.ID || row.Epoch != want {
				t.Errorf("%+v, before %+v", row, before[i])
			}
		}
	})
}

// Rows: N8. Streams are deleted while their shards get other leaders.
func TestN8_ADeletedShardIsNotGranted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z"))
		w.serve(10, 3)
		meanwhile := sync.OnceFunc(func() {
			if _, err := w.cat.Streams().Delete(t.Context(), meta.StreamName{Namespace: "logs", Name: "s0"}, 0); err != nil {
				t.Error(err)
			}
		})
		nodes[1].control(w.open(&grants{KV: w.kv, before: meanwhile}, catalog.Twins{}))
		time.Sleep(time.Second)
		nodes[0].stop()
		time.Sleep(time.Minute)
		if rows := w.rows(); len(rows) != 0 {
			t.Errorf("%d rows are back", len(rows))
		}
		if ids, err := w.cat.Shards().Holders(t.Context()); err != nil || len(ids) != 0 {
			t.Errorf("%v still hold something, %v", ids, err)
		}
	})
}
