package broker_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

var takeovers = flag.Uint64("takeovers", 6, "how many seeds to run with two clusters over one prefix")

// Rows: T10, T9, C3. The old cluster runs on over the same prefix, one of its requests on
// its way across the restore. Whatever it writes or deletes then, the new one has what the
// bucket had, and what it was given since; and so has the next one.
func TestT10_TwoClustersOverOnePrefix(t *testing.T) {
	run := func(t *testing.T, seed uint64, sameLineage bool) (wrong string) {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 10))
			o := nodetest.Options{Flags: []string{segmentsOnly, shortGrace, "--sweep-interval=3s"}}
			old := nodetest.StartNode(t, o)
			restore := restored
			if sameLineage {
				restore = restoredInFirstLineage
			}
			kept, gone := old.Create("logs/kept"), old.Create("logs/gone")
			var want []string
			p := batch.Producer{ID: 3}
			send := func(ctx context.Context, b *broker.Broker, value string) error {
				_, err := nodetest.SendTo(ctx, b, kept, broker.Append{Batch: nodetest.Batch(p, value), Level: replica.Archive})
				return err
			}
			for i := range 3 + rnd.IntN(3) {
				want = append(want, fmt.Sprint("old ", i))
				if err := send(t.Context(), old.Broker, want[i]); err != nil {
					t.Fatal(err)
				}
				p.Sequence++
			}
			old.Archive(gone, "secret")
			ops := []fault.Fault{{Op: fault.Put, Key: "streams/"}, {Op: fault.Put, Key: "manifests/"}, {Op: fault.Delete}, {Op: fault.Put, Key: "tombstones/"}}
			one := ops[rnd.IntN(len(ops))]
			onlyTrim := seed%4 == 0 // No segment tells the restore of the manifest that is on its way.
			if onlyTrim {
				one = ops[1]
			}
			one.Times = 1
			hold := old.Faults.Hold(one)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			var busy sync.WaitGroup
			defer busy.Wait()
			defer cancel()
			busy.Go(func() {
				_, _, _ = old.Broker.Delete(ctx, gone.Stream, 0)
				for i := range 50 {
					_, _ = old.Broker.Trim(ctx, kept, 1)
					if onlyTrim {
						old.Broker.Snapshots().Capture(ctx, []meta.ShardID{kept})
					}
					_ = send(ctx, old.Broker, fmt.Sprint("perhaps ", i)) // one sequence: one of them at most
					time.Sleep(time.Second)
				}
			})
			time.Sleep(time.Duration(rnd.IntN(4)) * time.Second)

			if onlyTrim {
				<-hold.Arrived()
			}
			next := restore(t, old.Cluster().Bucket, o)
			row := state(t, next, kept)
			before := next.Read(kept, startOf(t, next, kept))
			if seed%2 == 0 { // it lands before the new one writes anything
				hold.Release()
				time.Sleep(10 * time.Second)
				m, err := next.Store.Newest(t.Context(), kept, row.Lineage, tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark})
				if err != nil || m.Mark != row.Base.Mark {
					wrong = fmt.Sprintf("the new cluster goes by %s of the old one, %v", m.Key(), err)
				}
			}
			for i := range 5 {
				if i == 2 && seed%2 != 0 {
					hold.Release()
				}
				before = append(before, fmt.Sprint("new ", i))
				next.Archive(kept, before[len(before)-1])
				time.Sleep(time.Duration(rnd.IntN(60)) * time.Second)
			}
			last := restore(t, old.Cluster().Bucket, o)
			for name, n := range map[string]*nodetest.Node{"the second cluster": next, "the third cluster": last} {
				got, err := n.TryRead(t.Context(), kept, startOf(t, n, kept))
				if err != nil || !slices.Equal(got, before) {
					wrong = fmt.Sprintf("%s has %q, want %q, %v", name, got, before, err)
				}
			}
			if !all(before, want[1:]) {
				wrong = fmt.Sprintf("restored %q, acknowledged were %q", before, want)
			}
		})
		return wrong
	}
	caught := 0
	for seed := range *takeovers {
		if wrong := run(t, seed, false); wrong != "" {
			t.Errorf("seed %d: %s", seed, wrong)
		}
		if run(t, seed, true) != "" {
			caught++
		}
	}
	if caught == 0 {
		t.Error("the twin went unnoticed")
	}
}

// Rows: T10, T4. What the cluster before wrote and retention lets go of stays, until an
// operator says that it is gone for good.
func TestT10_InheritedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := nodetest.StartNode(t, nodetest.Options{Flags: []string{segmentsOnly}})
		id := old.Create("logs/app")
		old.Archive(id, "a")
		old.Archive(id, "b")
		old.Kill()
		n := restored(t, old.Cluster().Bucket, nodetest.Options{Flags: []string{segmentsOnly, "--sweep-interval=1s", shortGrace}})
		trim := func(to meta.Offset, value string) int {
			if _, err := n.Broker.Trim(t.Context(), id, to); err != nil {
				t.Fatal(err)
			}
			n.Archive(id, value)
			time.Sleep(time.Minute)
			return len(n.Cluster().Keys("streams/"))
		}
		if left := trim(1, "c"); left != 3 {
			t.Errorf("%d objects before an operator said anything", left)
		}
		if err := n.Catalog.Restore().Inherit(t.Context()); err != nil {
			t.Fatal(err)
		}
		if left := trim(2, "d"); left != 2 {
			t.Errorf("%d objects afterwards: %q", left, n.Cluster().Keys("streams/"))
		}
		if got := n.Read(id, 2); !slices.Equal(got, []string{"c", "d"}) {
			t.Errorf("%q", got)
		}
	})
}

// Rows: T10. What retention lets go of by age goes after a restore as well, though nobody uses
// the stream.
func TestRetentionGoesOnAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := nodetest.StartNode(t, nodetest.Options{})
		age := 3 * time.Hour
		id := old.CreateWith("logs/app", catalog.StreamConfig{RetentionAge: age})
		old.Archive(id, "a")
		old.Kill()
		n := restored(t, old.Cluster().Bucket, nodetest.Options{})
		start := func() meta.Offset {
			row := state(t, n, id)
			m, err := n.Store.Newest(t.Context(), id, row.Lineage, tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark})
			if err != nil {
				t.Fatal(err)
			}
			return m.StartOffset
		}

		time.Sleep(age - time.Hour)
		if got := start(); got != 0 {
			t.Errorf("it starts at %d too early", got)
		}
		brokertest.Await(t, 4*time.Hour, "the record to expire", func() bool { return start() == 1 })
	})
}

// restoredInFirstLineage is [restored] with a mutation: it breaks the rule that each restore opens a new lineage.
func restoredInFirstLineage(t *testing.T, b bucket.Bucket, o nodetest.Options) *nodetest.Node {
	t.Helper()
	o.Bucket = b
	c, ctx := nodetest.New(t, o), t.Context()
	// Each earlier cluster has left a claim, so their number gives an id that is new.
	cluster := catalog.Cluster{ID: meta.ClusterID{byte(len(c.Keys("claims/")))}, Level: catalog.Level}
	store, err := tiering.New(tiering.Options{Bucket: b, Cluster: cluster.ID})
	c.Must(err)
	defer func() { _ = store.Close() }()
	claimed, err := store.Ownership().Claim(ctx, tiering.ClaimOptions{Level: 1, Takeover: true})
	c.Must(err)
	time.Sleep(claimed.Wait)
	cluster.Generation = claimed.Generation
	found, err := planner.Read(ctx, store, planner.Options{Goal: planner.ToRestore, Lineage: meta.NewLineage(1, 0)})
	c.Must(err)
	defer found.Close()
	_, err = catalog.Initialize(ctx, c.KV, cluster)
	c.Must(err)
	c.Must(found.Import(ctx, openCatalog(c)))
	c.Must(found.Rewrite(ctx, store, nil))
	c.Start()
	return c.Nodes[0]
}
