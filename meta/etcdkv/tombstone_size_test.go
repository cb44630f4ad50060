package etcdkv_test

import (
	"fmt"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// The manual says how many tombstones fit into the catalog's quota. This test measures that
// figure, and fails if a tombstone outgrows it.
func TestTombstoneSize(t *testing.T) {
	const (
		tombstones = 5000
		documented = 200 // bytes, for a name of 40 characters
	)
	s := open(t, options(t.TempDir()))
	if _, err := catalog.Initialize(t.Context(), s, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1, Level: 1}); err != nil {
		t.Fatal(err)
	}
	cat, err := catalog.Open(t.Context(), s, catalog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for i := range tombstones {
		name := meta.StreamName{Namespace: "jobs", Name: fmt.Sprintf("%035d", i)}
		if err := cat.Tombstones().Raise(t.Context(), meta.Tombstone{Stream: name, Through: 1_800_000_000_000_000}); err != nil {
			t.Fatal(err)
		}
	}
	stats, _ := s.Stats()
	each := stats.UsedBytes / tombstones
	t.Logf("a tombstone takes %d bytes, so %d fit into the default quota", each, stats.Quota/each)
	if each > documented || each < documented/2 {
		t.Errorf("a tombstone takes %d bytes, want about %d and no more", each, documented)
	}
}
