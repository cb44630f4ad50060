package catalog_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
)

// featureCatalog opens a catalog that implements this program's features.
func featureCatalog(t *testing.T, kv catalog.KV) *catalog.Catalog {
	t.Helper()
	c, err := catalog.Open(t.Context(), kv, catalog.Options{Features: catalog.KnownFeatures()})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// releasedStore returns a store as the first release initializes it.
func releasedStore(t *testing.T) catalog.KV {
	t.Helper()
	kv := memkv.New(memkv.Options{})
	if _, err := catalog.Initialize(t.Context(), kv, clusterRow); err != nil {
		t.Fatal(err)
	}
	return kv
}

func TestANewClusterHasAllFeatures(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	if _, err := catalog.InitializeWithFeatures(t.Context(), kv, clusterRow, catalog.KnownFeatures()); err != nil {
		t.Fatal(err)
	}
	c := featureCatalog(t, kv)
	for name, level := range catalog.KnownFeatures() {
		if !c.Enabled(name) || c.Level() < level {
			t.Errorf("feature %s: enabled = %v at level %d, want true at level %d", name, c.Enabled(name), c.Level(), level)
		}
	}
	if _, err := catalog.Open(t.Context(), kv, catalog.Options{}); !errors.Is(err, meta.ErrFormatLevel) {
		t.Errorf("opening without features: %v, want a format level error", err)
	}
}

func TestAnExistingClusterGainsNoFeatureByAStart(t *testing.T) {
	kv := releasedStore(t)
	got, err := catalog.InitializeWithFeatures(t.Context(), kv, clusterRow, catalog.KnownFeatures())
	if err != nil || got.Level != 1 || featureCatalog(t, kv).Enabled(catalog.FeatureVersionedPeers) {
		t.Errorf("level %d, error %v, want level 1 and no feature", got.Level, err)
	}
}

func TestAFinalizationIsLearnedWithoutARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = catalog.FeatureVersionedPeers
		kv := releasedStore(t)
		follower, caller, operator := featureCatalog(t, kv), featureCatalog(t, kv), featureCatalog(t, kv)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go follower.FollowFeatures(ctx, func(err error) { t.Errorf("following features: %v", err) })
		synctest.Wait()

		err := caller.Require(ctx, name, "this call")
		if !errors.Is(err, meta.ErrInvalid) || !strings.Contains(err.Error(), "varve feature finalize --all") || follower.Enabled(name) {
			t.Fatalf("before the finalization: error %v, enabled %v; want advice to finalize, and false", err, follower.Enabled(name))
		}
		if err := operator.FinalizeFeature(ctx, name); err != nil {
			t.Fatal(err)
		}
		if err := caller.Require(ctx, name, "this call"); err != nil || !operator.Enabled(name) {
			t.Errorf("right after the finalization: error %v, enabled %v; want nil and true", err, operator.Enabled(name))
		}
		synctest.Wait()
		if !follower.Enabled(name) || follower.Level() != 2 {
			t.Errorf("the follower has enabled = %v at level %d, want true at level 2", follower.Enabled(name), follower.Level())
		}
	})
}

func TestARestoreKeepsTheLevelOfItsBucket(t *testing.T) {
	known := map[string]uint16{"a": 2, "b": 2, "c": 3}
	for _, c := range []struct {
		name           string
		level          uint16
		snapshot, want []string
	}{
		{"bucket of the first release", 1, nil, nil},
		{"new cluster without a snapshot", 2, nil, []string{"a", "b"}},
		{"snapshot with one feature", 2, []string{"a"}, []string{"a"}},
		{"snapshot older than the level", 3, []string{"a"}, []string{"a", "b", "c"}},
	} {
		ctx, kv, row := t.Context(), memkv.New(memkv.Options{}), clusterRow
		row.Level = c.level
		if _, err := catalog.Initialize(ctx, kv, row); err != nil {
			t.Fatal(err)
		}
		cat, err := catalog.Open(ctx, kv, catalog.Options{Features: known})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(cat.Import(ctx, catalog.Export{Features: c.snapshot}), cat.RestoreFeatures(ctx, known), cat.ReloadLevel(ctx)); err != nil {
			t.Fatal(err)
		}
		if got, err := cat.Features(ctx); err != nil || !slices.Equal(got, c.want) || cat.Level() != c.level {
			t.Errorf("%s: features %v at level %d (error %v), want %v at level %d", c.name, got, cat.Level(), err, c.want, c.level)
		}
	}
}
