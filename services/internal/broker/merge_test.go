package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// merged matches the upload of a segment that begins at the shard's first entry: of the
// first archive, and then of merges alone.
func merged(c fault.Call) bool {
	k, err := tiering.ParseSegmentKey(c.Key)
	return c.Op == fault.Put && err == nil && k.Base == 1
}

// A hundred archives of one record each end as a few objects, and every record reads back as
// it was, here, on another broker, and from the bucket alone.
//
// Rows: T13, T4, B85
func TestT13_ManySmallArchivesBecomeFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := nodetest.Options{Flags: []string{segmentsOnly, shortGrace}, Tune: nodetest.TuneStore(func(o *tiering.Options) { o.CacheBytes, o.ReadAhead = -1, -1 })}
		c := trio(t, o)
		id := c.Nodes[0].Create("logs/app")
		var want []string
		for i := range 100 {
			want = append(want, fmt.Sprint(i))
			c.Nodes.Archive(id, want[i])
			if i%10 == 0 {
				for _, n := range c.Nodes { // with what it knows of the shard by then
					if got, err := n.TryRead(c.Context(), id, 0); err == nil && !slices.Equal(got, want) {
						t.Fatalf("node %s reads %q after %d archives", n.ID, got, i+1)
					}
				}
			}
			time.Sleep(3 * time.Second)
		}
		time.Sleep(5 * time.Minute)
		n := c.Leader(id)
		m := newest(n, id)
		if len(m.Segments) > 15 {
			t.Errorf("%d segments are listed", len(m.Segments))
		}
		if got := c.Nodes.Read(id, 0); !slices.Equal(got, want) {
			t.Errorf("%q", got)
		}
		examine(t, n)
	})
}

// trimmed has a trim take away what a merge is being made of, and reports whether the shard
// archives on.
func trimmed(t *testing.T, twins broker.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace}, Tune: brokertest.Mutated(twins)})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		n.Archive(id, "0")
		hold := n.Faults.Hold(fault.Fault{Match: merged})
		defer hold.Release()
		for i := range 7 {
			n.Archive(id, fmt.Sprint(i+1))
		}
		<-hold.Arrived()
		if _, err := n.Broker.Trim(c.Context(), id, 5); err != nil {
			t.Fatal(err)
		}
		c.Eventually("the trim reaches the bucket", func() bool { return newest(n, id).StartOffset == 5 })
		hold.Release()
		time.Sleep(10 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err = n.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "8"), Level: replica.Archive}); err != nil {
			return
		}
		want(t, n.Read(id, 5), "5", "6", "7", "8")
		time.Sleep(5 * time.Minute)
		examine(t, n)
	})
	return err
}

// Rows: T13, T4. A merge whose inputs are listed no more is given up; marked all the same it
// would be in the way of every later archive.
func TestT13_MergeAgainstTrim(t *testing.T) {
	if err := trimmed(t, broker.Twins{}); err != nil {
		t.Fatal(err)
	}
	caught(t, trimmed(t, broker.Twins{MergeGone: true}))
}

// A leader is held up at each request of a merge in turn, while another one is elected,
// archives, and merges by itself. Nothing is lost, doubled or left over.
//
// Rows: T13, T3, T7
func TestT13_FailoverInAMerge(t *testing.T) {
	for step := 0; ; step++ {
		more := false
		t.Run(fmt.Sprint("request ", step), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { more = mergeHeldUp(t, step) })
		})
		if t.Failed() || !more {
			if step < 3 {
				t.Errorf("it merged in %d requests", step)
			}
			return
		}
	}
}

func mergeHeldUp(t *testing.T, step int) bool {
	c := trio(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace, "--sweep-interval=30s"}})
	id := c.Nodes[0].Create("logs/app")
	var values []string
	add := func() {
		t.Helper()
		values = append(values, fmt.Sprint(len(values)))
		c.Nodes.Archive(id, values[len(values)-1])
	}
	for range 7 {
		add()
	}
	old := c.Leader(id)
	merging := false
	hold := old.Faults.Hold(fault.Fault{Match: func(c fault.Call) bool {
		merging = merging || merged(c)
		return merging && (c.Op == fault.Put || c.Op == fault.Delete)
	}, Skip: step, Late: true})
	defer hold.Release()
	add()
	select {
	case <-hold.Arrived():
	case <-time.After(2 * time.Minute):
		return false
	}
	next := c.Nodes[(slices.Index(c.Nodes, old)+1)%3]
	c.Lead(next, id)
	add()
	time.Sleep(time.Minute)
	hold.Release()
	for range 9 {
		add()
	}
	time.Sleep(2 * time.Minute)
	if got := c.Nodes.Read(id, 0); !slices.Equal(got, values) {
		t.Errorf("%q", got)
	}
	leader := c.Leader(id)
	for range 2 { // The first collection finds the old leader's upload, and the second deletes it after the grace.
		if err := leader.Broker.Sweep(c.Context(), id); err != nil && !errors.Is(err, meta.ErrUnavailable) {
			t.Error(err)
		}
		time.Sleep(5 * time.Second)
	}
	if m := newest(leader, id); len(m.Segments) > 12 {
		t.Errorf("%d segments are listed", len(m.Segments))
	}
	examine(t, leader)
	return true
}

// A shard that nobody uses does not fall asleep over a merge: it neither writes one manifest
// after the other while it waits for it, nor leaves behind what the merge took the place of.
//
// Rows: T14, T13
func TestT14_SleepWaitsForAMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace, "--hibernate-after=4m"}})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		n.Archive(id, "0")
		hold := n.Faults.Hold(fault.Fault{Match: merged})
		defer hold.Release()
		for i := range 7 {
			n.Archive(id, fmt.Sprint(i+1))
		}
		<-hold.Arrived()
		n.Faults.Inject(fault.Fault{Op: fault.Put, Times: -1, Delay: 100 * time.Millisecond})
		before := newest(n, id).Mark
		time.Sleep(9 * time.Minute)
		if now := newest(n, id).Mark; now > before+10 {
			t.Errorf("the mark of its manifest went from %d to %d while nobody used it", before, now)
		}
		hold.Release()
		time.Sleep(10 * time.Minute)
		if row := state(t, n, id); row.State != catalog.ShardHibernating {
			t.Errorf("it is %s", row.State)
		}
		if left := c.Keys("streams/"); len(left) != 1 {
			t.Errorf("%d segments are left: %q", len(left), left)
		}
	})
}
