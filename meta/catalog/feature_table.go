package catalog

// The names of this program's features. A name is stored in catalogs and snapshots, so it
// never changes. A feature is described in infra/docs/upgrades.md.
const (
	// FeatureCompaction allows compacted streams and tables. Format level 1 cannot read their
	// settings, or an archive whose offsets have gaps.
	FeatureCompaction = "compaction"
	// FeatureDeletedNames stores many tombstones in one file, and moves old ones from the catalog
	// to the bucket. Format level 3 would not find them, and would restore deleted streams.
	FeatureDeletedNames = "deleted-names"
	// FeatureSteadyLoad allows a default TTL for a namespace, and the other records that keep a steady load from
	// filling a limit. Format level 3 cannot read them.
	FeatureSteadyLoad = "steady-load"
	// FeatureFeeds allows feeds. Format level 3 cannot read their rows, or the positions that they keep in their sources.
	FeatureFeeds = "feeds"
	// FeatureFeedSources allows changes of a feed's patterns, and stores what feeds must know of undeleted and purged
	// sources and of long delays. Format level 4 cannot read the rows of such streams.
	FeatureFeedSources = "feed-sources"
	// FeaturePagedCatalog keeps the cold rows of the catalog in compressed pages. Format level 4 would not find them.
	FeaturePagedCatalog = "paged-catalog"
	// FeaturePush allows queues that send their jobs to a URL. Format level 3 cannot read their settings.
	FeaturePush = "push"
	// FeaturePushHeaders allows a push to have its own headers and content type. Format level 4 cannot read its settings.
	FeaturePushHeaders = "push-headers"
	// FeatureHistory records tokens in the journal, and the timeline of each shard there and in snapshots. It gives a
	// restored cluster lineages that no other has. Format level 3 cannot read such a journal or snapshot.
	FeatureHistory = "history"
	// FeatureHTTP allows content types, closing, expiry, and producers that name themselves. Format
	// level 1 cannot read the row, the log or the manifests of a stream that uses them.
	FeatureHTTP = "http-streams"
	// FeatureInternalStreams allows streams in [meta.InternalNamespace], which hold the members of
	// consumer groups and the dead letters of queues. Format level 1 cannot read their names.
	FeatureInternalStreams = "internal-streams"
	// FeatureGroupScopes allows scopes for groups, and namespaces that require them. Format level 4 cannot read such a
	// token, and would not enforce the requirement.
	FeatureGroupScopes = "group-scopes"
	// FeatureGroupState allows stamps and metadata on the positions of groups, and queues. Format
	// level 1 cannot read the log or the manifests of a shard that has them.
	FeatureGroupState = "group-state"
	// FeatureJobIDs adds a header to the copies in feeds, from which their jobs get the id of the original record.
	// Format level 4 would push such a job under another id.
	FeatureJobIDs = "job-ids"
	// FeatureKafka allows the Kafka protocol. Format level 1 cannot read the state of its producers
	// and groups, or the settings that only topics have.
	FeatureKafka = "kafka"
	// FeatureManyShards allows streams to gain shards, and to have more than [meta.MaxShards].
	// Format level 1 cannot read such a stream, and would restore a grown one without its new shards.
	FeatureManyShards = "many-shards"
	// FeatureMigration allows streams that are copied from Kafka with their offsets. Format level 4 cannot read their rows,
	// and would restore a copy that is not complete.
	FeatureMigration = "migration"
	// FeatureMixedGroups allows Kafka groups whose members use both values of group.protocol. Format level 3 cannot
	// read the record of such a group.
	FeatureMixedGroups = "mixed-groups"
	// FeatureQueueFilters allows a queue to have a filter. Format level 4 cannot read its settings.
	FeatureQueueFilters = "queue-filters"
	// FeatureQueueIndex keeps an index of the streams that have queues. Format level 4 would not update it.
	FeatureQueueIndex = "queue-index"
	// FeatureQueueJobs stores the leases of queues, and allows postponed and cancelled jobs, back-off, rate limits and
	// probing. Format level 3 cannot read the log or the manifests of a shard that has them.
	FeatureQueueJobs = "queue-jobs"
	// FeatureQueueOptions allows delayed records, and queues that are ordered, paused or have a job
	// timeout. Format level 2 cannot read the log or the manifests of a shard that has them.
	FeatureQueueOptions = "queue-options"
	// FeatureStreamOptions allows [StreamConfig.Table], [StreamConfig.AckArchive], quotas on shards, queues and names, [TokenRow.SCRAM],
	// [StreamConfig.KeysMoved], [StreamConfig.CompactionChanged], batches above 4 MiB,
	// and groups that use KIP-848 or remember their added shards and their last use. Format level 2 cannot read those rows and records.
	FeatureStreamOptions = "stream-options"
	// FeatureQuotas allows quotas. Format level 1 neither enforces them nor reads a snapshot that
	// holds one.
	FeatureQuotas = "quotas"
	// FeatureRecovery allows the journal of the catalog in the bucket, snapshots that capture positions
	// before records, and gaps that a repair leaves in any stream. Format level 2 would restore old
	// settings, and cannot read such a snapshot.
	FeatureRecovery = "recovery"
	// FeatureSafeDefaults allows the settings and the state on which some safe defaults rest. Format level 5 cannot
	// read them.
	FeatureSafeDefaults = "safe-defaults"
	// FeatureSharedObjects allows the records of many shards in one object. Format level 1 cannot
	// read the archive marks of such shards, and would restore them without those records.
	FeatureSharedObjects = "shared-objects"
	// FeatureTopicSettings allows the settings that make a stream treat its records as a topic of Kafka does. Format
	// level 4 cannot read them.
	FeatureTopicSettings = "topic-settings"
	// FeatureTransactions allows transactions. Format level 2 cannot read the log or the manifests of a
	// shard that has taken part in one.
	FeatureTransactions = "transactions"
	// FeatureTypedQueueCalls makes brokers call the shards of queues with a message for each operation.
	// Release 0.5.0 does not serve that call.
	FeatureTypedQueueCalls = "typed-queue-calls"
	// FeatureVersionedPeers makes brokers refuse peers that speak only the first, unversioned
	// peer protocol.
	FeatureVersionedPeers = "versioned-peers"
	// FeatureWideNames allows stream and group names of up to 249 characters, with upper case
	// and : @ = +. Format level 1 cannot read a log, a catalog or a bucket that holds one.
	FeatureWideNames = "wide-names"
)

// feedSourceLevel is the format level of [FeatureFeedSources].
const feedSourceLevel uint16 = 5

// migrationLevel is the format level of the features for a move from Kafka.
const migrationLevel uint16 = 5

// pagesLevel is the format level of [FeaturePagedCatalog].
const pagesLevel uint16 = 5

// safeDefaultsLevel is the format level of [FeatureSafeDefaults] and [FeatureTypedQueueCalls].
const safeDefaultsLevel uint16 = 6

// LatestLevel is the format level of a cluster that has all features of this program.
const LatestLevel = safeDefaultsLevel

// KnownFeatures returns the features that this program implements, each with the format level
// that it needs, for [Options.Features]. The caller may change the map.
func KnownFeatures() map[string]uint16 {
	return map[string]uint16{
		FeatureCompaction:      2,
		FeatureHTTP:            2,
		FeatureInternalStreams: 2,
		FeatureKafka:           2,
		FeatureManyShards:      2,
		FeatureQuotas:          2,
		FeatureVersionedPeers:  2,
		FeatureWideNames:       2,
		FeatureGroupState:      2,
		FeatureSharedObjects:   2,
		FeatureRecovery:        recoveryLevel,
		FeatureQueueOptions:    recoveryLevel,
		FeatureTransactions:    recoveryLevel,
		FeatureStreamOptions:   recoveryLevel,
		FeatureHistory:         historyLevel,
		FeatureFeeds:           historyLevel,
		FeaturePush:            historyLevel,
		FeatureDeletedNames:    historyLevel,
		FeatureMixedGroups:     historyLevel,
		FeatureQueueJobs:       historyLevel,
		FeatureSteadyLoad:      historyLevel,
		FeatureFeedSources:     feedSourceLevel,
		FeatureGroupScopes:     migrationLevel,
		FeatureMigration:       migrationLevel,
		FeatureTopicSettings:   migrationLevel,
		FeatureJobIDs:          feedSourceLevel,
		FeaturePagedCatalog:    pagesLevel,
		FeaturePushHeaders:     feedSourceLevel,
		FeatureQueueFilters:    feedSourceLevel,
		FeatureQueueIndex:      feedSourceLevel,
		FeatureSafeDefaults:    safeDefaultsLevel,
		FeatureTypedQueueCalls: safeDefaultsLevel,
	}
}
