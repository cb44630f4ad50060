package catalog

// KafkaBrokers returns the handle of type [KafkaBrokers].
func (c *Catalog) KafkaBrokers() KafkaBrokers { return KafkaBrokers{c} }

// DataDirs returns the handle of type [DataDirs].
func (c *Catalog) DataDirs() DataDirs { return DataDirs{c} }

// Elections returns the handle of type [Elections].
func (c *Catalog) Elections() Elections { return Elections{c} }

// BucketClaim returns the handle of type [BucketClaim].
func (c *Catalog) BucketClaim() BucketClaim { return BucketClaim{c} }

// Clock returns the handle of type [Clock].
func (c *Catalog) Clock() Clock { return Clock{c} }

// Undeletes returns the handle of type [Undeletes].
func (c *Catalog) Undeletes() Undeletes { return Undeletes{c} }

// Retentions returns the handle of type [Retentions].
func (c *Catalog) Retentions() Retentions { return Retentions{c} }

// Deadlines returns the handle of type [Deadlines].
func (c *Catalog) Deadlines() Deadlines { return Deadlines{c} }

// PurgedNames returns the handle of type [PurgedNames].
func (c *Catalog) PurgedNames() PurgedNames { return PurgedNames{c} }

// Packs returns the handle of type [Packs].
func (c *Catalog) Packs() Packs { return Packs{c} }

// Feeds returns the handle of type [Feeds].
func (c *Catalog) Feeds() Feeds { return Feeds{c} }

// FeedBacklogs returns the handle of type [FeedBacklogs].
func (c *Catalog) FeedBacklogs() FeedBacklogs { return FeedBacklogs{c} }

// Garbage returns the handle of type [Garbage].
func (c *Catalog) Garbage() Garbage { return Garbage{c} }

// Damage returns the handle of type [DamageNotes].
func (c *Catalog) Damage() DamageNotes { return DamageNotes{c} }

// Journal returns the handle of type [JournalWriter].
func (c *Catalog) Journal() JournalWriter { return JournalWriter{c} }

// LeftOutStreams returns the handle of type [LeftOutStreams].
func (c *Catalog) LeftOutStreams() LeftOutStreams { return LeftOutStreams{c} }

// Timelines returns the handle of type [Timelines].
func (c *Catalog) Timelines() Timelines { return Timelines{c} }

// Tokens returns the handle of type [Tokens].
func (c *Catalog) Tokens() Tokens { return Tokens{c} }

// Quotas returns the handle of type [Quotas].
func (c *Catalog) Quotas() Quotas { return Quotas{c} }

// rowCounts returns the handle of type [rowCounts].
func (c *Catalog) rowCounts() rowCounts { return rowCounts{c} }

// Restore returns the handle of type [Restore].
func (c *Catalog) Restore() Restore { return Restore{c} }

// Setbacks returns the handle of type [Setbacks].
func (c *Catalog) Setbacks() Setbacks { return Setbacks{c} }

// BrokersHandle returns the handle of type [Brokers].
func (c *Catalog) BrokersHandle() Brokers { return Brokers{c} }

// Namespaces returns the handle of type [Namespaces].
func (c *Catalog) Namespaces() Namespaces { return Namespaces{c} }

// Streams returns the handle of type [Streams].
func (c *Catalog) Streams() Streams { return Streams{c} }

// Shards returns the handle of type [Shards].
func (c *Catalog) Shards() Shards { return Shards{c} }

// Tombstones returns the handle of type [Tombstones].
func (c *Catalog) Tombstones() Tombstones { return Tombstones{c} }

// PurgesHandle returns the handle of type [Purges].
func (c *Catalog) PurgesHandle() Purges { return Purges{c} }

// PackPurges returns the handle of type [PackPurges].
func (c *Catalog) PackPurges() PackPurges { return PackPurges{c} }

// Snapshots returns the handle of type [Snapshots].
func (c *Catalog) Snapshots() Snapshots { return Snapshots{c} }

// Features returns the handle of type [Features].
func (c *Catalog) Features() Features { return Features{c} }

// Holds returns the handle of type [Holds].
func (c *Catalog) Holds() Holds { return Holds{c} }

// QueueIndex returns the handle of type [QueueIndex].
func (c *Catalog) QueueIndex() QueueIndex { return QueueIndex{c} }

// Migrations returns the handle of type [Migrations].
func (c *Catalog) Migrations() Migrations { return Migrations{c} }

// Baseline returns the handle of type [Baseline].
func (c *Catalog) Baseline() Baseline { return Baseline{c} }
