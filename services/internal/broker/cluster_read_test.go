package broker_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: C2, T4. A reader stays with a broker that led and now follows. What the next leader
// moves into the bucket, and out of every log, is found there, by offset and by time.
func TestC2_AReaderOutlivesALeadership(t *testing.T) {
	t.Run("as a follower", func(t *testing.T) { outlive(t, false) })
	// It is given the base that the others' logs begin with.
	t.Run("as one that was cut off", func(t *testing.T) { outlive(t, true) })
}

func outlive(t *testing.T, cut bool) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3})
		id := c.Nodes[0].Create("logs/app")
		others := c.Nodes // who may be asked to append
		var want []string
		archive := func(v string) {
			t.Helper()
			want = append(want, v)
			if err := others.Do(t.Context(), func(b *broker.Broker) error {
				_, err := nodetest.SendTo(t.Context(), b, id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), v), Level: replica.Archive})
				return err
			}); err != nil {
				t.Fatal(err)
			}
		}
		archive("first")
		old := c.Leader(id)
		r, err := old.Broker.Reads().Open(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if p, err := r.Read(t.Context(), 0, 1); err != nil || len(p.Entries) != 1 || !p.Cold {
			t.Fatalf("%+v, %v", p, err)
		}
		old.Broker.HandOver(t.Context())
		others = c.Nodes.Without(old)
		for _, n := range others {
			if cut {
				c.Cut(n, old)
				c.Cut(old, n)
			}
		}
		var between time.Time
		for i := range 5 {
			time.Sleep(time.Second)
			if i == 3 {
				between = time.Now()
			}
			archive(fmt.Sprint("second ", i))
		}
		if c.Leader(id) == old {
			t.Fatal("nobody else leads")
		}
		for _, n := range others {
			c.Heal(n, old)
			c.Heal(old, n)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for at := meta.Offset(0); at < meta.Offset(len(want)); {
			p, err := r.Read(ctx, at, 1<<20)
			if err != nil {
				t.Fatalf("after %d of %d records: %v", at, len(want), err)
			}
			// Wait fails at once on a follower. Without the sleep, the simulated clock would stand
			// still, and the leader would never retransmit what this replica has missed.
			if len(p.Entries) == 0 && r.Wait(ctx, at) != nil {
				time.Sleep(10 * time.Millisecond)
			}
			if ctx.Err() != nil {
				t.Fatalf("the reader got %d of %d records in a minute", at, len(want))
			}
			for _, e := range p.Entries {
				if !strings.Contains(string(e.Payload), want[e.Offset]) {
					t.Errorf("offset %d is %q, want %q", e.Offset, e.Payload, want[e.Offset])
				}
			}
			at = p.Next
		}
		if at, err := r.FindTime(t.Context(), meta.MicrosOf(between)); err != nil || at != 4 {
			t.Errorf("the record of a time is at offset %d, %v, want 4", at, err)
		}
	})
}

// Rows: C2. A leader that is cut off, and does not know yet that another one leads, is
// asked for an offset that only that one has. It does not say that there is none.
func TestC2_ADeposedLeaderKnowsNoTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cuts := newCuts(3)
		c := trio(t, nodetest.Options{}, cuts.wrap)
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "before")
		old := c.Leader(id)
		r, err := old.Broker.Reads().Open(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		for i, n := range c.Nodes {
			if n == old {
				cuts[i].Store(true)
				continue
			}
			c.Cut(n, old)
			c.Cut(old, n)
		}
		if ends, err := r.Ends(); err != nil || ends.Tail != 1 {
			t.Fatalf("%+v, %v", ends, err)
		}
		if ends, err := r.Confirmed(t.Context()); err == nil {
			t.Errorf("a leader that nobody hears says that the shard ends at %d", ends.Tail)
		}
	})
}
