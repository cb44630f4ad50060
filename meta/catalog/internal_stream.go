package catalog

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
)

// requireStreamName returns a [*NotFinalized] if the cluster cannot store a stream's name yet.
func (c *Catalog) requireStreamName(ctx context.Context, n meta.StreamName) error {
	if n.Internal() {
		if err := c.Require(ctx, FeatureInternalStreams, "creating an internal stream"); err != nil {
			return err
		}
	}
	return c.RequireName(ctx, "stream", n.Name)
}

// validateAnyNamespace is [meta.ValidateNamespace] that also accepts [meta.InternalNamespace].
func validateAnyNamespace(name string) error {
	if name == meta.InternalNamespace {
		return nil
	}
	return meta.ValidateNamespace(name)
}

// listUserStreams is [Catalog.list] on the streams of all namespaces but the internal one.
func (c *Catalog) listUserStreams(ctx context.Context, prefix, after string, limit int) ([]KeyValue, bool, error) {
	// The keys of the internal streams lie between these two, because '0' follows '/'.
	const first, end = meta.InternalNamespace + "/", meta.InternalNamespace + "0"
	items, more, err := c.list(ctx, dirStreams, prefix, after, limit)
	at := slices.IndexFunc(items, func(kv KeyValue) bool { return dirStreams+first <= kv.Key && kv.Key < dirStreams+end })
	if err != nil || at < 0 {
		return items, more, err
	}
	rest, more, err := c.list(ctx, dirStreams, prefix, end, len(items)-at)
	return append(items[:at], rest...), more, err
}

// featuresOfNames returns the features that the export's streams need and that it lacks.
func (e Export) featuresOfNames() (missing []string) {
	need := func(feature string, needed bool) {
		if needed && !slices.Contains(e.Features, feature) && !slices.Contains(missing, feature) {
			missing = append(missing, feature)
		}
	}
	need(FeatureWideNames, e.hasWideName())
	for _, s := range e.Streams {
		need(FeatureInternalStreams, s.Name.Internal())
		need(FeatureGroupState, s.Name.Internal()) // Groups and queues, which own these streams, use both.
		need(FeatureCompaction, s.Config.EverCompacted())
		need(FeatureManyShards, s.Shards > meta.MaxShards)
		need(FeatureKafka, s.Config.hasTopicSettings())
		need(FeatureRecovery, s.Config.level() >= recoveryLevel)
		need(FeatureStreamOptions, s.Config.level() >= recoveryLevel)
		need(FeatureTopicSettings, s.Config.followsKafka())
		need(FeatureSafeDefaults, s.Config.level() >= safeDefaultsLevel)
		need(FeatureHTTP, s.Config.hasHTTPSettings())
		need(FeatureMigration, s.Config.Migration != MigrationConfig{})
	}
	for _, t := range e.Tokens {
		need(FeatureRecovery, len(t.SCRAM) > 0)
		need(FeatureStreamOptions, len(t.SCRAM) > 0)
	}
	for _, t := range e.Tombstones {
		need(FeatureInternalStreams, t.Stream.Internal())
	}
	return missing
}
