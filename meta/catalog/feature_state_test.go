package catalog_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

// releasedStore returns a store at the baseline, as the previous release leaves it.
func releasedStore(t *testing.T) kvstore.KV {
	t.Helper()
	kv := memkv.New(memkv.Options{})
	if _, err := catalog.Initialize(t.Context(), kv, clusterRow); err != nil {
		t.Fatal(err)
	}
	return kv
}

func TestANewClusterHasAllFeatures(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	if _, err := catalog.Initialize(t.Context(), kv, latestCluster()); err != nil {
		t.Fatal(err)
	}
	c := reopen(t, kv, catalog.Options{})
	for name, level := range catalog.KnownFeatures() {
		if !c.Enabled(name) || c.Level() < level {
			t.Errorf("feature %s: enabled = %v at level %d, want true at level %d", name, c.Enabled(name), c.Level(), level)
		}
	}
}

func TestAnExistingClusterGainsNoFeatureByAStart(t *testing.T) {
	kv := releasedStore(t)
	got, err := catalog.Initialize(t.Context(), kv, latestCluster())
	if err != nil || got.Level != catalog.BaselineLevel || reopen(t, kv, catalog.Options{}).Enabled(catalog.FeatureSafeDefaults) {
		t.Errorf("level %d, error %v, want the baseline and no later feature", got.Level, err)
	}
}

func TestAFinalizationIsLearnedWithoutARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = catalog.FeatureSafeDefaults
		kv := releasedStore(t)
		follower, caller, operator := reopen(t, kv, catalog.Options{}), reopen(t, kv, catalog.Options{}), reopen(t, kv, catalog.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go follower.Features().Follow(ctx, func(err error) { t.Errorf("following features: %v", err) })
		synctest.Wait()

		err := caller.Require(ctx, name, "this call")
		if !errors.Is(err, meta.ErrInvalid) || !strings.Contains(err.Error(), "varve feature finalize --all") || follower.Enabled(name) {
			t.Fatalf("before the finalization: error %v, enabled %v; want advice to finalize, and false", err, follower.Enabled(name))
		}
		if err := operator.Features().Finalize(ctx, name); err != nil {
			t.Fatal(err)
		}
		if err := caller.Require(ctx, name, "this call"); err != nil || !operator.Enabled(name) {
			t.Errorf("right after the finalization: error %v, enabled %v; want nil and true", err, operator.Enabled(name))
		}
		synctest.Wait()
		if !follower.Enabled(name) || follower.Level() != catalog.LatestLevel {
			t.Errorf("the follower has enabled = %v at level %d, want true at the latest level", follower.Enabled(name), follower.Level())
		}
	})
}

func TestImportingAStreamOfALaterLevelFinalizesItsFeature(t *testing.T) {
	c := reopen(t, releasedStore(t), catalog.Options{})
	row := catalog.StreamRow{Name: name("a"), Incarnation: 7, Shards: 2, Created: 7, Request: "r", Config: catalog.StreamConfig{UnfencedFrom: 1}}
	e := catalog.Export{Features: []string{catalog.FeatureHistory}, Streams: []catalog.StreamRow{row}}
	if err := errors.Join(c.Restore().Import(t.Context(), e), c.Restore().Import(t.Context(), e)); err != nil {
		t.Fatal(err)
	}
	if !c.Enabled(catalog.FeatureSafeDefaults) || c.Level() != catalog.LatestLevel {
		t.Errorf("enabled = %v at level %d, want true at the latest level", c.Enabled(catalog.FeatureSafeDefaults), c.Level())
	}
}
