package recovery_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func countManifests(c *nodetest.Cluster) (count int) {
	for _, key := range c.Keys("manifests/") {
		if strings.Contains(key, "orders") && nodetest.KindOf(key) == "manifest" {
			count++
		}
	}
	return count
}

// A large upload has a manifest of its own, and superseded manifests have no grace.
func TestRestoreFindsTheStateOfABusyShardAtTheHorizon(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		b := newBilling(c)
		large := nodetest.Encode(t, batch.None, batch.Record{Value: make([]byte, 900<<10)})
		for range 8 {
			b.process(1)
			for range 10 {
				b.AppendBatch(b.orders, large)
			}
			b.Archive(b.orders, "the input is archived often")
			b.Advance(2 * time.Minute)
		}
		if got := countManifests(c); got < 2 {
			t.Fatalf("the shard has %d manifests, want its uploads to have their own", got)
		}
		b.crashAndRestore()
		got, invoices := b.Position(b.orders, "billing"), uint64(len(b.Read(b.invoices, 0)))
		if got > invoices || got+1 < invoices || invoices == 0 {
			t.Errorf("the group is at offset %d with %d invoices, want at most one repeated and none skipped", got, invoices)
		}
	})
}

func TestRestoreFindsAStateInReplacedPacksWhileTheHorizonLags(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		b := newBilling(c)
		for range 3 { // The compactor joins only packs of a similar size.
			b.process(1)
			b.Archive(b.orders, "as much as the later packs have")
		}
		b.Archive(b.invoices, "the horizon passes the commits")
		b.Advance(2 * time.Minute)
		b.PauseJob(job.Horizon)
		for range 70 {
			b.process(1)
			b.Archive(b.orders, "enough packs for the compactor to join")
		}
		b.Advance(45 * time.Minute)
		if len(c.Keys("packs/0000000000000001/rewritten/")) == 0 {
			t.Fatal("the compactor has rewritten nothing, want the packs replaced")
		}
		b.crashAndRestore()
		b.want(t, 3)
	})
}

func TestSupersededStatesAreDeleted(t *testing.T) {
	for name, stuck := range map[string]bool{"behind the horizon": false, "although the horizon is stuck": true} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0"}}, func(t *testing.T, c *nodetest.Cluster) {
				limit := 15 * time.Minute
				if stuck {
					c.PauseJob(job.Horizon)
					limit = 65 * time.Minute
				}
				b := newBilling(c)
				for range 5 {
					b.process(1)
					b.Archive(b.orders, "a manifest")
				}
				b.Advance(5 * time.Minute)
				if got := countManifests(c); got < 5 {
					t.Fatalf("the shard has %d manifests, want all that a restore may need", got)
				}
				c.Within(limit, "only two manifests are left", func() bool { return countManifests(c) == 2 })
			})
		})
	}
}
