package broker_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// follow reads a shard from the start until it has seen so many records, waiting
// at the tail, with pages of about a size.
func follow(ctx context.Context, n *nodetest.Node, id meta.ShardID, page, records int) (offsets []meta.Offset, cold int, err error) {
	r, err := n.Broker.Reads().Open(ctx, id)
	if err != nil {
		return nil, 0, err
	}
	defer r.Close()
	for at := meta.Offset(0); len(offsets) < records; {
		p, err := r.Read(ctx, at, page)
		if err != nil {
			return offsets, cold, err
		}
		if len(p.Entries) == 0 {
			if err := r.Wait(ctx, at); err != nil {
				return offsets, cold, err
			}
			if ctx.Err() != nil {
				return offsets, cold, fmt.Errorf("after %d records: %w", len(offsets), ctx.Err())
			}
			continue
		}
		if p.Cold {
			cold++
		}
		for at < p.Next {
			offsets = append(offsets, at)
			at++
		}
	}
	return offsets, cold, nil
}

// Readers go on over the border between log and bucket while it moves under them.
//
// Rows: B91, B92, C2
func TestB91_ReadersCrossTheBorderWhileItMoves(t *testing.T) {
	c := nodetest.Start(t, nodetest.Options{Tune: nodetest.SmallLog(2<<20, 64<<10)})
	n := c.Nodes[0]
	id := n.Create("logs/app")
	const rounds, each = 12, 20
	var wg sync.WaitGroup
	var colds atomic.Int64
	for reader := range 4 {
		wg.Go(func() {
			offsets, cold, err := follow(c.Context(), n, id, 1<<(reader*4), rounds*each)
			colds.Add(int64(cold))
			if err != nil {
				t.Errorf("reader %d: %v", reader, err)
			}
			for i, o := range offsets {
				if o != meta.Offset(i) {
					t.Errorf("reader %d: offset %d at place %d", reader, o, i)
					return
				}
			}
		})
	}
	for round := range rounds {
		for i := range each - 1 {
			n.Append(id, fmt.Sprintf("%d-%d %s", round, i, strings.Repeat("z", 512)))
		}
		n.Archive(id, fmt.Sprint(round))
		if err := n.Broker.Checkpoint(c.Context()); err != nil {
			t.Fatal(err)
		}
	}
	wg.Wait()
	offsets, cold, err := follow(c.Context(), n, id, 1<<16, rounds*each)
	if err != nil || len(offsets) != rounds*each || cold == 0 {
		t.Fatalf("%d records, %d cold pages, %v", len(offsets), cold, err)
	}
}

// Rows: B190, B193, B194
func TestB190_TimeIsFoundOnBothSidesOfTheBorder(t *testing.T) {
	var now atomic.Int64
	now.Store(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro())
	clock := func() time.Time { return time.UnixMicro(now.Load()) }
	c := nodetest.Start(t, nodetest.Options{Tune: nodetest.Clock(clock)})
	n := c.Nodes[0]
	id := n.Create("logs/app")
	type stamp struct {
		at   meta.Offset
		time meta.Micros
	}
	var stamps []stamp
	check := func(start meta.Offset) {
		t.Helper()
		r, err := n.Broker.Reads().Open(c.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		var end meta.Offset
		if len(stamps) > 0 {
			end = stamps[len(stamps)-1].at + 2
		}
		for _, s := range stamps {
			for d := meta.Micros(-1); d <= 1; d++ {
				expect := end
				for _, o := range stamps {
					if o.time >= s.time+d {
						expect = o.at
						break
					}
				}
				got, err := r.FindTime(c.Context(), s.time+d)
				if err != nil || got != max(expect, start) {
					t.Fatalf("time of offset %d%+d: found %d, want %d, %v", s.at, d, got, max(expect, start), err)
				}
			}
		}
		if got, err := r.FindTime(c.Context(), 0); err != nil || got != start {
			t.Fatalf("the oldest time: %d, %v", got, err)
		}
	}
	for i := range 12 {
		now.Add(int64(i%3) * 1000) // some share a time
		if i%6 == 5 {
			now.Add((40 * 24 * time.Hour).Microseconds()) // nobody wrote for long
		}
		store := n.Append
		if i%5 == 4 {
			store = n.Archive
		}
		r := store(id, "x", "y")
		stamps = append(stamps, stamp{r.First, r.Time})
		check(0)
	}
	if _, err := n.Broker.Trim(c.Context(), id, 5); err != nil { // inside a batch, in the bucket
		t.Fatal(err)
	}
	check(5)
	stops["killed"](n)
	n.Start()
	check(5)
}

// What leaves the log while a time is looked for there is found in the bucket: a
// reader that was sent to the tail instead would miss it.
//
// Rows: B190
func TestB190_TimeIsFoundWhileTheBorderMoves(t *testing.T) {
	disk := vfstest.NewFault(vfstest.NewMem(1))
	var now atomic.Int64 // no two moments are the same
	c := nodetest.Start(t, nodetest.Options{}.With(
		nodetest.OnDisk(disk),
		nodetest.Clock(func() time.Time { return time.UnixMicro(now.Add(1)) }),
	))
	n := c.Nodes[0]
	id := n.Create("logs/app")
	apart := strings.Repeat("x", 200<<10) // so large that the log looks at one after the other
	n.Append(id, apart)
	second := n.Append(id, apart)
	r, err := n.Broker.Reads().Open(c.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var looked atomic.Bool
	disk.Hook(func(o vfstest.Op) {
		if o.Kind == vfstest.OpRead && looked.CompareAndSwap(false, true) {
			n.Archive(id, "all of it leaves the log")
		}
	}, nil)
	if at, err := r.FindTime(c.Context(), second.Time); err != nil || at != second.First || !looked.Load() {
		t.Fatalf("found %d, want %d, %v", at, second.First, err)
	}
}

// Rows: B93
func TestB93_ShortWaitsMakeProgressOnASlowBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Latency: &nodetest.Latency{}}) // Only downloads are slow.
		n := c.Nodes[0]
		id := n.Create("logs/app")
		n.Archive(id, "cold")
		stops["clean stop"](n)
		n.Start() // nothing is cached
		n.Faults.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: 200 * time.Millisecond})
		r, err := n.Broker.Reads().Open(c.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		n.Faults.ResetCounts()
		tries := 0
		c.Eventually("the record", func() bool {
			tries++
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
			defer cancel()
			p, err := r.Read(ctx, 0, 1<<20)
			return err == nil && len(p.Entries) == 1
		})
		if gets := n.Faults.Count(fault.Get); gets > 4 || tries < 2 {
			t.Fatalf("%d requests in %d tries: the download did not survive the wait", gets, tries)
		}
	})
}

// Every waiting reader is woken by every append: none sleeps through one.
func TestWaitIsNeverSleptThrough(t *testing.T) {
	c := nodetest.Start(t, nodetest.Options{})
	n := c.Nodes[0]
	id := n.Create("logs/app")
	const records = 200
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if _, _, err := follow(c.Context(), n, id, 1, records); err != nil {
				t.Error(err)
			}
		})
	}
	for i := range records {
		n.Append(id, fmt.Sprint(i))
	}
	wg.Wait()
}

// A drain ends every wait at once, and new calls are told so.
func TestDrainEndsWaitsAndRefuses(t *testing.T) {
	c := nodetest.Start(t, nodetest.Options{})
	n := c.Nodes[0]
	id := n.Create("logs/app")
	n.Append(id, "a")
	r, err := n.Broker.Reads().Open(c.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	ended := make(chan error, 1)
	go func() { ended <- r.Wait(context.Background(), 1) }()
	n.Broker.Drain()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	_, err = send(n, id, nodetest.Batch(batch.NoProducer(), "late"))
	isErr(t, err, meta.ErrUnavailable)
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Read(context.Background(), 0, 1); err == nil {
		t.Fatal("a reader reads on after the stop")
	}
	n.Start()
	want(t, n.Read(id, 0), "a")
}

// Cancelling a wait for an answer does not cancel the append, and says so.
func TestCancelledCommandMayStillBeCarriedOut(t *testing.T) {
	n := nodetest.StartNode(t, nodetest.Options{})
	id := n.Create("logs/app")
	hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: "packs/"})
	defer hold.Release()
	answered := begin(n, id, nodetest.Batch(batch.NoProducer(), "a"))
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_, err := n.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "b"), Level: replica.Archive})
	if err == nil {
		t.Fatal("a cancelled append at level archive was answered")
	}
	hold.Release()
	if err := <-answered; err != nil {
		t.Fatal(err)
	}
	if got := n.Read(id, 0); got[0] != "a" || len(got) > 2 {
		t.Fatalf("read %q", got)
	}
}
