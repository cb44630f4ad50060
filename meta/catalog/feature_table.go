package catalog

// The features above [BaselineLevel]. A name is stored in catalogs and snapshots, so it never changes.
// A feature is described in infra/docs/upgrades.md.
const (
	// FeatureSafeDefaults allows the settings and the state on which some safe defaults rest. Format level 5 cannot
	// read them.
	FeatureSafeDefaults = "safe-defaults"
	// FeatureTypedQueueCalls makes brokers call the shards of queues with a message for each operation.
	// Release 0.5.0 does not serve that call.
	FeatureTypedQueueCalls = "typed-queue-calls"
	// FeatureReplicaReads lets a follower ask its leader for the commit mark, and then serve a read itself.
	// Release 0.5.0 does not answer that message.
	FeatureReplicaReads = "replica-reads"
)

// The features of the baseline that say what the bucket of an earlier release holds. Only its readers ask for them.
const (
	// FeatureRecovery brought the journal, and snapshots that capture positions before records.
	FeatureRecovery = "recovery"
	// FeatureHistory added tokens and timelines to the journal, and the notes of a bucket's owner.
	FeatureHistory = "history"
	// FeatureDeletedNames brought files that hold many tombstones.
	FeatureDeletedNames = "deleted-names"
)

// feedSourceLevel is the format level of the rows that say what feeds must know of their sources.
const feedSourceLevel uint16 = 5

// migrationLevel is the format level of the rows for a move from Kafka, and of group scopes.
const migrationLevel uint16 = 5

// safeDefaultsLevel is the format level of [FeatureSafeDefaults] and the other features above the baseline.
const safeDefaultsLevel uint16 = 6

// LatestLevel is the format level of a cluster that has all features of this program.
const LatestLevel = safeDefaultsLevel

// KnownFeatures returns the features that this program implements, each with the format level that it needs. Those
// of the baseline stay, because a broker must register every feature that its cluster has finalized. The caller may change the map.
func KnownFeatures() map[string]uint16 {
	features := map[string]uint16{}
	for level, names := range map[uint16][]string{
		2: {
			"compaction", "group-state", "http-streams", "internal-streams", "kafka",
			"many-shards", "quotas", "shared-objects", "versioned-peers", "wide-names",
		},
		3: {"queue-options", FeatureRecovery, "stream-options", "transactions"},
		4: {FeatureDeletedNames, "feeds", FeatureHistory, "mixed-groups", "push", "queue-jobs", "steady-load"},
		5: {
			"feed-sources", "group-scopes", "job-ids", "migration", "paged-catalog",
			"push-headers", "queue-filters", "queue-index", "topic-settings",
		},
		6: {FeatureReplicaReads, FeatureSafeDefaults, FeatureTypedQueueCalls},
	} {
		for _, name := range names {
			features[name] = level
		}
	}
	return features
}
