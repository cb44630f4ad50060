package broker_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Whoever leads by now gives a batch that is sent again its first answer.
//
// Rows: W11, C3, E31, B24, B151
func TestW11_RetriesOverFailovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{})
		id := c.Nodes[0].Create("logs/app")
		p := producer(5)
		var (
			batches [][]byte
			answers []broker.Result
			values  []string
		)
		add := func() {
			t.Helper()
			v := fmt.Sprint(len(values))
			b := p.next(v)
			values, batches, answers = append(values, v), append(batches, b), append(answers, mustSendTo(t, c, id, b))
		}
		for round, stop := range []string{"killed", "clean stop", "power cut"} {
			for range 5 {
				add()
			}
			c.Nodes.Archive(id, fmt.Sprint(len(values)))
			values, batches, answers = append(values, fmt.Sprint(len(values))), append(batches, nil), append(answers, broker.Result{})
			lost := c.Leader(id)
			if err := lost.Broker.Checkpoint(c.Context()); err != nil {
				t.Fatal(err)
			}
			stops[stop](lost)
			for i, b := range batches {
				if b == nil {
					continue
				}
				if r := mustSendTo(t, c, id, b); !r.Duplicate || r.First != answers[i].First || r.Time != answers[i].Time {
					t.Fatalf("round %d: batch %d again: %+v, the first answer was %+v", round, i, r, answers[i])
				}
			}
			add()
			lost.Start()
			brokertest.AwaitReplicas(c, 10*time.Second, id)
			c.Lead(lost, id)
		}
		want(t, c.Nodes.Read(id, 0), values...)
	})
}

// overlay has a leader that is cut off take a batch, write a checkpoint and start again. The
// others go on without the batch; when that broker leads again its sender tries once more.
func overlay(t *testing.T, twins replica.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Tune: brokertest.Mutated(broker.Twins{Cores: twins})})
		id := c.Nodes[0].Create("logs/app")
		p := producer(5)
		mustSendTo(t, c, id, p.next("0"))
		old := c.Leader(id)
		cut(c, old, true)
		lost := p.next("lost on the way")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if r, failed := send(old, id, append([]byte(nil), lost...)); failed == nil {
			t.Fatalf("acknowledged by nobody: %+v", r)
		}
		<-ctx.Done()
		if failed := old.Broker.Checkpoint(c.Context()); failed != nil {
			t.Fatal(failed)
		}
		stops["killed"](old)
		old.Start()
		cut(c, old, true)
		c.Nodes.Without(old).Append(id, "1")
		cut(c, old, false)
		time.Sleep(20 * time.Second)
		if err = c.TryLead(c.Context(), old, id); err != nil {
			return
		}
		r, failed := send(old, id, lost)
		if failed != nil || r.Duplicate || r.First != 2 {
			err = fmt.Errorf("what was never committed, sent again: %+v, %w", r, failed)
			return
		}
		want(t, c.Nodes.Read(id, 0), "0", "1", "lost on the way")
	})
	return err
}

// Rows: W11, C3, B23, B148
func TestW11_UncommittedAndCheckpointed(t *testing.T) {
	if err := overlay(t, replica.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return overlay(t, replica.Twins{FoldOverlay: true}) })
}

// Rows: C2, B21, B22. Leaders change in quick succession, with one record each, and then
// without any: all copies are the same, and the next record is taken at once.
func TestB21_QuickLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "first")
		values := []string{"first"}
		for round := range 12 {
			n := c.Nodes[round%3]
			c.Lead(n, id)
			if round < 6 {
				v := fmt.Sprint(round)
				c.Nodes.Append(id, v)
				values = append(values, v)
			}
		}
		began := time.Now()
		c.Nodes.Append(id, "last")
		if took := time.Since(began); took > time.Second {
			t.Errorf("the next record took %v", took)
		}
		values = append(values, "last")
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		var ends [3]meta.LSN
		for i, n := range c.Nodes {
			d, err := n.Broker.Describe(t.Context(), id)
			if err != nil || d.Copy.Commit != d.Copy.Last {
				t.Errorf("node %s: %+v, %v", n.ID, d.Copy, err)
			}
			ends[i] = d.Copy.Last
		}
		if ends[0] != ends[1] || ends[1] != ends[2] {
			t.Errorf("the copies end at %v", ends)
		}
		for _, n := range c.Nodes {
			c.Lead(n, id)
			want(t, n.Read(id, 0), values...)
		}
	})
}
