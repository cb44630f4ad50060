package restore_test

import (
	"context"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// omittingBucket leaves the keys with a prefix out of its listings.
type omittingBucket struct {
	bucket.Bucket
	omit string
}

func (b *omittingBucket) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for info, err := range b.Bucket.List(ctx, prefix, after) {
			if (err != nil || b.omit == "" || !strings.HasPrefix(info.Key, b.omit)) && !yield(info, err) {
				return
			}
		}
	}
}

// lostCluster returns the bucket of a cluster with two segments and a snapshot of both.
func lostCluster(t *testing.T) (b *omittingBucket, s *tiering.Store, newestManifest string) {
	n := start(t, nodetest.Options{})
	id := n.Create("logs/app")
	n.Archive(id, large("a"))
	n.Archive(id, large("b"))
	if _, err := n.Broker.Snapshots().Take(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Second)
	n.Kill()
	b = &omittingBucket{Bucket: n.Cluster().Bucket}
	s, err := tiering.New(tiering.Options{Bucket: b, Cluster: meta.ClusterID{9}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	manifests := n.Cluster().Keys("manifests/")
	return b, s, manifests[len(manifests)-1]
}

func TestRestoreFindsTheManifestThatTheSnapshotNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, s, newest := lostCluster(t)
		b.omit = newest
		p, err := restore.PlanFor(t.Context(), s, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := firstShard(t, p).Key(); got != newest {
			t.Errorf("the shard goes on from %s, want %s", got, newest)
		}
	})
}

func TestRestoreKeepsASnapshotThatOneListingOmits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, s, _ := lostCluster(t)
		for _, omit := range [][2]string{{"snapshots/", ""}, {"", "snapshots/"}} {
			b.omit = omit[0]
			p, err := restore.PlanFor(t.Context(), s, 0)
			if err != nil {
				t.Fatal(err)
			}
			b.omit = omit[1]
			if rows, err := p.SnapshotRows(t.Context()); err != nil || len(rows) != 1 || rows[0].State != catalog.SnapshotKept {
				t.Errorf("snapshots with %q omitted = %+v, %v, want one that is kept", omit, rows, err)
			}
		}
	})
}

func TestRestoreWithoutClaimsUsesANewGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, s, _ := lostCluster(t)
		b.omit = "claims/"
		if used, err := restore.UsedGeneration(t.Context(), s); err != nil || used != 1 {
			t.Errorf("used generation by the snapshot = %d, %v, want 1", used, err)
		}
		if err := b.Delete(t.Context(), keysUnder(t, b, "snapshots/", "journal/")); err != nil {
			t.Fatal(err)
		}
		if used, err := restore.UsedGeneration(t.Context(), s); err != nil || used != 1 {
			t.Errorf("used generation by the manifests = %d, %v, want 1", used, err)
		}
		for generation, accepted := range map[uint32]bool{1: false, 2: true} {
			if _, err := restore.PlanFor(t.Context(), s, meta.NewLineage(generation, 0)); (err == nil) != accepted {
				t.Errorf("plan for generation %d: %v, want only generation 1 to fail", generation, err)
			}
		}
	})
}

func keysUnder(t *testing.T, b bucket.Bucket, prefixes ...string) (keys []string) {
	for _, prefix := range prefixes {
		for info, err := range b.List(t.Context(), prefix, "") {
			if err != nil {
				t.Fatal(err)
			}
			keys = append(keys, info.Key)
		}
	}
	return keys
}
