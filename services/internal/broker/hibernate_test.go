package broker_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// Rows: T14, W11, C3. What sleeps costs nothing, and wakes up where it was.
func TestT14_UnusedShardsSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{Flags: []string{hibernateAfter}})
		id := n.Create("logs/app")
		want := []string{}
		p := batch.Producer{ID: 77}
		for i := range 4 {
			value := fmt.Sprint("record ", i)
			if _, err := n.Send(t.Context(), id, broker.Append{Batch: nodetest.Batch(p, value)}); err != nil {
				t.Fatal(err)
			}
			want = append(want, value)
			if i == 2 { // one more start between two naps
				n.Kill()
				n.Start()
			}
			brokertest.AwaitHibernation(n, 3*time.Hour+30*time.Minute, id)
			if d, err := n.Broker.Describe(t.Context(), id); err != nil || d.Held {
				t.Errorf("it is still held: %+v, %v", d, err)
			}
			// The retry of an append from before the nap gets its first answer.
			r, err := n.Send(t.Context(), id, broker.Append{Batch: nodetest.Batch(p, value)})
			if err != nil || !r.Duplicate || r.Next != meta.Offset(len(want)) {
				t.Errorf("again: %+v, %v", r, err)
			}
			if got := n.Read(id, 0); !slices.Equal(got, want) {
				t.Errorf("%q", got)
			}
			p.Sequence++
		}
	})
}

// Rows: T14. Three copies fall asleep together; one that missed it, and one that comes
// back with an older disk, have no say when the shard wakes up.
func TestT14_ASleeperMissedTheNap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3, Flags: []string{hibernateAfter}})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "one")
		away := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return n != c.Leader(id) })]
		away.Kill()
		c.Nodes.Append(id, "two")
		brokertest.AwaitHibernation(c.Nodes.Without(away)[0], 3*time.Hour+30*time.Minute, id)
		away.Start()
		c.Nodes.Append(id, "three")
		brokertest.AwaitReplicas(c, time.Minute, id)
		if got := c.Nodes.Read(id, 0); !slices.Equal(got, []string{"one", "two", "three"}) {
			t.Errorf("%q", got)
		}
		for _, n := range c.Nodes {
			if n != away {
				n.Kill()
				break
			}
		}
		time.Sleep(time.Minute)
		if got := c.Nodes.Read(id, 0); !slices.Equal(got, []string{"one", "two", "three"}) {
			t.Errorf("with the one that slept: %q", got)
		}
	})
}

// A shard that slept once goes on for long after the manifest that it woke up from is gone.
// A broker that loses its disk then is given a copy all the same.
//
// Rows: T14, D4
func TestT14_ACopyIsMadeLongAfterTheNap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace, "--hibernate-after=90s"}})
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Archive(id, "0")
		brokertest.AwaitHibernation(c.Nodes[0], 3*time.Hour+30*time.Minute, id)
		base := state(t, c.Nodes[0], id).Base
		want := []string{"0"}
		for i := range 5 {
			want = append(want, fmt.Sprint(i+1))
			c.Nodes.Archive(id, want[i+1])
			time.Sleep(30 * time.Second)
		}
		if _, err := c.Nodes[0].Store.LoadManifest(t.Context(), id, tiering.ManifestID{Lineage: base.Lineage, Mark: base.Mark}); !errors.Is(err, bucket.ErrNotExist) {
			t.Fatalf("the base's manifest is there still: %v", err)
		}
		lost := follower(t, c, id)
		lost.Kill()
		lost.StartOn(vfstest.NewMem(5))
		c.Eventually("it has a copy", func() bool {
			d, err := lost.Broker.Describe(c.Context(), id)
			return err == nil && int(d.Copy.Committed) == len(want)
		})
		brokertest.AwaitReplicas(c, 5*time.Minute, id)
		leader := c.Leader(id)
		leader.Kill()
		if got := c.Nodes.Without(leader).Read(id, 0); !slices.Equal(got, want) {
			t.Errorf("%q", got)
		}
	})
}

// A copy that has all of the log, and missed only that its shard fell asleep, begins anew like
// the others when that wakes up. Else they would disagree on which archive marks apply, and
// whoever leads next might go on from a manifest whose objects were removed meanwhile.
//
// Rows: T14, T4
func TestT14_ACompleteCopyMissedTheNap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{})
		id := n.Create("logs/app")
		n.Archive(id, "one")
		time.Sleep(10 * time.Second)
		d, err := n.Broker.Describe(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		for past, want := range map[meta.LSN]bool{0: true, 1: false} { // entries behind the nap
			row := d.Row
			row.Base = catalog.Base{Through: d.Copy.Last - past, Lineage: d.Archive.Lineage, Mark: d.Archive.Mark, Next: d.Archive.NextOffset}
			if got, err := n.Broker.Based(t.Context(), row); got != want || err != nil {
				t.Errorf("a copy with %d entries behind the nap begins anew: %t, %v", past, got, err)
			}
		}
	})
}

// Rows: T14, C1. Appends come between any two steps of falling asleep, and so do crashes
// and an absent bucket.
func TestT14_AppendsBetweenEveryTwoSteps(t *testing.T) {
	for seed := range 3 * *clusterWalks {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 14))
			n := nodetest.StartNode(t, nodetest.Options{Flags: []string{"--hibernate-after=3s"}})
			id := n.Create("logs/app")
			var want []string
			p, naps := batch.Producer{ID: 9}, 0
			for i := range 60 {
				value := fmt.Sprint(i)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				for {
					_, err := n.Send(ctx, id, broker.Append{Batch: nodetest.Batch(p, value)})
					if err == nil {
						break
					}
					if ctx.Err() != nil {
						t.Fatalf("seed %d, append %d: %v", seed, i, err)
					}
					time.Sleep(time.Millisecond)
				}
				cancel()
				p.Sequence++
				want = append(want, value)
				rests := 3*time.Second + time.Duration(rnd.Int64N(int64(2*time.Second)))
				if rnd.IntN(3) == 0 { // the bucket goes somewhere on the way, and is back for who wakes the shard
					before := time.Duration(rnd.Int64N(int64(rests)))
					time.Sleep(before)
					n.Faults.Outage(bucket.ErrUnavailable)
					rests -= before
				}
				time.Sleep(rests)
				n.Faults.Clear()
				if state(t, n, id).State == catalog.ShardHibernating {
					naps++
				}
				if rnd.IntN(10) == 0 {
					n.Kill()
					n.Start()
				}
			}
			if got := n.Read(id, 0); !slices.Equal(got, want) {
				t.Errorf("seed %d: %q", seed, got)
			}
			if naps == 0 {
				t.Errorf("seed %d: it never slept", seed)
			}
		})
	}
}
