package catalog_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

func TestImportingAWideNameRaisesTheLevel(t *testing.T) {
	for name, want := range map[string]uint16{"orders": 1, "Orders": 2} {
		ctx, kv := t.Context(), releasedStore(t)
		c := featureCatalog(t, kv)
		e := catalog.Export{Tombstones: []meta.Tombstone{{Stream: meta.StreamName{Namespace: "n", Name: name}, Through: 7}}}
		if err := errors.Join(c.Import(ctx, e), c.Import(ctx, e), c.RestoreFeatures(ctx, catalog.KnownFeatures())); err != nil {
			t.Fatal(err)
		}
		if c = featureCatalog(t, kv); c.Level() != want || c.Enabled(catalog.FeatureWideNames) != (want == 2) {
			t.Errorf("after importing %s: level %d, feature %t, want level %d", name, c.Level(), c.Enabled(catalog.FeatureWideNames), want)
		}
	}
}

func TestImportingAWideNameFinalizesItsFeatureBesideOthers(t *testing.T) {
	ctx, kv := t.Context(), releasedStore(t)
	c := featureCatalog(t, kv)
	e := catalog.Export{Tombstones: []meta.Tombstone{{Stream: meta.StreamName{Namespace: "n", Name: "Orders"}, Through: 7}}}
	if err := errors.Join(c.FinalizeFeature(ctx, catalog.FeatureVersionedPeers), c.Import(ctx, e), c.RestoreFeatures(ctx, catalog.KnownFeatures())); err != nil {
		t.Fatal(err)
	}
	if !featureCatalog(t, kv).Enabled(catalog.FeatureWideNames) {
		t.Error("the catalog holds a wide name, want its feature finalized")
	}
}

func TestImportingAWideNameRestoresTheOtherFeaturesOfItsLevel(t *testing.T) {
	const wide = catalog.FeatureWideNames
	same := catalog.KnownFeatures()
	maps.DeleteFunc(same, func(_ string, level uint16) bool { return level > same[wide] })
	for _, tc := range []struct{ snapshot, want []string }{
		{nil, slices.Sorted(maps.Keys(same))},
		{[]string{wide}, []string{wide}}, // The snapshot shows that the other feature was off.
	} {
		ctx, c := t.Context(), featureCatalog(t, releasedStore(t))
		for _, name := range tc.snapshot {
			if err := c.FinalizeFeature(ctx, name); err != nil {
				t.Fatal(err)
			}
		}
		e := catalog.Export{Tombstones: []meta.Tombstone{{Stream: meta.StreamName{Namespace: "n", Name: "Orders"}, Through: 7}}}
		if err := errors.Join(c.Import(ctx, e), c.RestoreFeatures(ctx, catalog.KnownFeatures())); err != nil {
			t.Fatal(err)
		}
		if got, err := c.Features(ctx); err != nil || !slices.Equal(got, tc.want) {
			t.Errorf("with %v in the snapshot: features %v (error %v), want %v", tc.snapshot, got, err, tc.want)
		}
	}
}

func TestSettingErrorsHaveUnits(t *testing.T) {
	for want, c := range map[string]catalog.StreamConfig{
		"retention_age 1ns is too short: the minimum is 1m":          {RetentionAge: 1},
		"segment_age 31d12h is too long: the maximum is 30d":         {SegmentAge: 756 * time.Hour},
		"max_record_bytes 5MiB is too large: the maximum is 4MiB":    {MaxRecordBytes: 5 << 20},
		"retention_bytes 1000B is too small: the minimum is 1MiB":    {RetentionBytes: 1000},
		"producers_max 1000001 is too large: the maximum is 1000000": {ProducersMax: 1_000_001},
	} {
		if err := c.Validate(); !errors.Is(err, meta.ErrInvalid) || err.Error() != want {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestAFailedDeleteDoesNotAdviseCreating(t *testing.T) {
	c := featureCatalog(t, releasedStore(t))
	_, err := c.Delete(t.Context(), meta.StreamName{Namespace: "n", Name: "s"}, 0)
	for _, err := range []error{err, c.DeleteNamespace(t.Context(), "n")} {
		if !errors.Is(err, meta.ErrNotFound) || strings.Contains(err.Error(), "create") {
			t.Errorf("error = %v, want not found, without advice to create", err)
		}
	}
}
