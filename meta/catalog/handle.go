package catalog

// This file lists the subjects of the catalog. A handle is only a pointer to its [Catalog], so it costs no allocation,
// and its writes have the guards of [Catalog.Fenced] and [Catalog.Given].

// Namespaces returns the handle for the namespaces.
func (c *Catalog) Namespaces() Namespaces { return Namespaces{c} }

// Streams returns the handle for the streams.
func (c *Catalog) Streams() Streams { return Streams{c} }

// Shards returns the handle for the rows of shards.
func (c *Catalog) Shards() Shards { return Shards{c} }

// Timelines returns the handle for the earlier lineages of shards.
func (c *Catalog) Timelines() Timelines { return Timelines{c} }

// Deadlines returns the handle for the times at which streams expire.
func (c *Catalog) Deadlines() Deadlines { return Deadlines{c} }

// Retentions returns the handle for the hibernating shards that retention must wake.
func (c *Catalog) Retentions() Retentions { return Retentions{c} }

// Holds returns the handle for the notes of records that are kept beyond their time.
func (c *Catalog) Holds() Holds { return Holds{c} }

// Feeds returns the handle for the feeds.
func (c *Catalog) Feeds() Feeds { return Feeds{c} }

// FeedBacklogs returns the handle for the sources that feeds have yet to copy.
func (c *Catalog) FeedBacklogs() FeedBacklogs { return FeedBacklogs{c} }

// QueueIndex returns the handle for the index of the streams that have queues.
func (c *Catalog) QueueIndex() QueueIndex { return QueueIndex{c} }

// Migrations returns the handle for the streams that are copied from Kafka.
func (c *Catalog) Migrations() Migrations { return Migrations{c} }

// Quotas returns the handle for the limits of namespaces.
func (c *Catalog) Quotas() Quotas { return Quotas{c} }

// rowCounts returns the handle for the counts that enforce those limits.
func (c *Catalog) rowCounts() rowCounts { return rowCounts{c} }

// Tokens returns the handle for tokens and the brokers' keys.
func (c *Catalog) Tokens() Tokens { return Tokens{c} }

// Brokers returns the handle for the registrations of brokers.
func (c *Catalog) Brokers() Brokers { return Brokers{c} }

// KafkaBrokers returns the handle for the brokers as Kafka clients know them.
func (c *Catalog) KafkaBrokers() KafkaBrokers { return KafkaBrokers{c} }

// DataDirs returns the handle for the reports of data directories.
func (c *Catalog) DataDirs() DataDirs { return DataDirs{c} }

// Elections returns the handle for the election of the controller.
func (c *Catalog) Elections() Elections { return Elections{c} }

// Features returns the handle for the cluster's features.
func (c *Catalog) Features() Features { return Features{c} }

// Baseline returns the handle for the upgrade from a lower format level.
func (c *Catalog) Baseline() Baseline { return Baseline{c} }

// Clock returns the handle for the last verified time.
func (c *Catalog) Clock() Clock { return Clock{c} }

// BucketClaim returns the handle for the cluster's claim on its bucket.
func (c *Catalog) BucketClaim() BucketClaim { return BucketClaim{c} }

// Tombstones returns the handle for the names that were deleted.
func (c *Catalog) Tombstones() Tombstones { return Tombstones{c} }

// Purges returns the handle for the removal of deleted streams from the bucket.
func (c *Catalog) Purges() Purges { return Purges{c} }

// PurgedNames returns the handle for the names that must not come back.
func (c *Catalog) PurgedNames() PurgedNames { return PurgedNames{c} }

// Garbage returns the handle for the schedule of garbage collection.
func (c *Catalog) Garbage() Garbage { return Garbage{c} }

// Packs returns the handle for the index of packs.
func (c *Catalog) Packs() Packs { return Packs{c} }

// PackPurges returns the handle for the deleted streams that packs may hold.
func (c *Catalog) PackPurges() PackPurges { return PackPurges{c} }

// Damage returns the handle for the notes of damage in the bucket.
func (c *Catalog) Damage() DamageNotes { return DamageNotes{c} }

// Snapshots returns the handle for the rows of snapshots.
func (c *Catalog) Snapshots() Snapshots { return Snapshots{c} }

// Journal returns the handle for the catalog's journal in the bucket.
func (c *Catalog) Journal() JournalWriter { return JournalWriter{c} }

// Restore returns the handle for a restore from a bucket.
func (c *Catalog) Restore() Restore { return Restore{c} }

// LeftOutStreams returns the handle for the streams that a restore left out.
func (c *Catalog) LeftOutStreams() LeftOutStreams { return LeftOutStreams{c} }

// Undeletes returns the handle for what undeletes leave behind.
func (c *Catalog) Undeletes() Undeletes { return Undeletes{c} }

// Setbacks returns the handle for the changes that the catalog has lost.
func (c *Catalog) Setbacks() Setbacks { return Setbacks{c} }
