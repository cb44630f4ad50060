package catalog

import (
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
)

// RequireName returns a [*NotFinalized] if name is wide ([meta.IsWideName]) and the cluster has
// not finalized [FeatureWideNames]. The kind is "stream" or "group".
func (c *Catalog) RequireName(ctx context.Context, kind, name string) error {
	if !meta.IsWideName(name) || c.Enabled(FeatureWideNames) {
		return nil
	}
	return c.Require(ctx, FeatureWideNames,
		fmt.Sprintf("%s name %q has upper case, one of : @ = +, or more than %d characters, and so", kind, clip(name), meta.MaxNameLen))
}

func (e Export) hasWideName() bool {
	return slices.ContainsFunc(e.Streams, func(s StreamRow) bool { return s.Name.Wide() }) ||
		slices.ContainsFunc(e.Tombstones, func(t meta.Tombstone) bool { return t.Stream.Wide() })
}

// raiseLevelForNames raises the format level before a wide name is imported. The bucket records a
// finalization only with the next snapshot, so a restore can find such a name without the feature.
// The higher level keeps out brokers that cannot read the name.
func (c *Catalog) raiseLevelForNames(ctx context.Context, features []string) error {
	var level uint16
	for _, name := range features {
		level = max(level, KnownFeatures()[name])
	}
	if c.Level() >= level {
		return nil
	}
	if c.opt.maxLevel() < level {
		return meta.Errorf(meta.ErrFormatLevel, "importing a wide stream name needs feature %s, which this program does not implement", FeatureWideNames)
	}
	_, err := change(ctx, c, "raise the format level", func() (struct{}, error) {
		// An earlier attempt with an unknown outcome may have been applied.
		if err := c.ReloadLevel(ctx); err != nil || c.Level() >= level {
			return struct{}{}, err
		}
		_, err := c.commit(ctx, Transaction{Then: []Op{{Key: keyLevel, Value: encodeNumber(uint64(level))}}})
		if err == nil {
			c.level.Store(uint32(level))
		}
		return struct{}{}, err
	})
	return err
}
