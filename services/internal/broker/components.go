package broker

import (
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/limit/credit"
	"github.com/varve-io/varve/services/internal/cluster/clock"
	"github.com/varve-io/varve/services/internal/cluster/membership"
	"github.com/varve-io/varve/services/internal/cluster/streamcache"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/scrub"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/internal/storage/expiry"
	"github.com/varve-io/varve/services/internal/storage/gc"
	"github.com/varve-io/varve/services/internal/storage/reader"
	"github.com/varve-io/varve/services/internal/storage/repack"
	"github.com/varve-io/varve/services/internal/storage/repair"
	"github.com/varve-io/varve/services/internal/storage/tombstone"
	"github.com/varve-io/varve/services/internal/storage/upkeep"
)

// components are the parts of a broker that live in packages of their own. Each owns its state
// and its lock, and sees the broker only through an interface that it declares. They are set
// once, while the broker opens.
type components struct {
	streams      *streamcache.Cache
	census       *catalog.Census
	registry     *membership.Registry
	wallClock    *clock.Guard
	expiryClock  heldClock
	journal      *journal.Writer
	tombstones   *tombstone.Writer
	scrubber     *scrub.Scrubber
	purges       *feed.Purges
	cursors      *reader.Service
	expiry       *expiry.Service
	snapshots    *snapshot.Service
	archiver     *archive.Archiver
	gc           *gc.Collector
	compactor    *repack.Compactor
	credit       *credit.Ledger
	repairs      *repair.Runner
	upkeep       *upkeep.Checkpointer
	eraser       *upkeep.Eraser
	housekeeper  *upkeep.Housekeeper
	retentionDue chan struct{} // Hibernating shards may be due for their retention.
	terms        terms
	hibernated   hibernatedStates
}

// Streams resolves and creates streams by name.
func (c *components) Streams() *streamcache.Cache { return c.streams }

// Registry lists the brokers of the cluster.
func (c *components) Registry() *membership.Registry { return c.registry }

// Census counts the shards of the cluster.
func (c *components) Census() *catalog.Census { return c.census }

// Clock judges the broker's wall clock.
func (c *components) Clock() *clock.Guard { return c.wallClock }

// Reads opens cursors on shards.
func (c *components) Reads() *reader.Service { return c.cursors }

// Snapshots takes and deletes snapshots, and copies streams out of them.
func (c *components) Snapshots() *snapshot.Service { return c.snapshots }

// build makes the components that need the broker's open log. It starts none of them.
func (c *components) build(b *Broker) {
	o, id := &b.opts, b.log.Identity()
	cluster := &o.Cluster
	c.streams = streamcache.New(streamcache.Options{
		Catalog: o.Catalog, Defaults: o.Defaults, AutoCreate: o.AutoCreate, Loaded: b.applySettings, Held: b.heldStream,
		Place: b.placer.firstEpoch, Admit: b.admitStream,
	})
	c.registry = membership.New(membership.Options{
		Host: membershipHost{b}, Catalog: o.Catalog, Logger: o.Logger, Cluster: o.Log.Cluster, Dir: o.Log.Dir, Measured: cluster.Fitness.RecordCatalog, Duty: cluster.Duty,
		Lease: cluster.Lease, Replicas: cluster.Copies,
		Self: catalog.BrokerRow{
			ID: b.self.Broker, Addresses: o.Addresses, Storage: id.Storage, Start: id.StartCount, Boot: id.Boot,
			Zone: cluster.Zone, Version: o.Version, Capacity: o.Log.Budget,
		},
	})
	c.wallClock = clock.New(clock.Options{
		Host: clockHost{b}, Broker: b.self.Broker, Catalog: o.Catalog, Streams: c.streams, Logger: o.Logger, Metrics: b.events.metrics,
		Brokers: c.registry.All, Now: o.Now, StoreTime: o.StoreTime,
	})
	c.expiryClock.Guard = c.wallClock
	c.expiryClock.held.Store(o.Store.Ownership().Generation() > 1) // until the catalog has been read
	c.purges = feed.NewPurges(o.Catalog, c.wallClock.LikelyTime, c.registry.RegisteredSince)
	c.cursors = reader.New(reader.Options{
		Host: readerHost{b}, Log: b.log, Catalog: o.Catalog, Store: o.Store, Buffers: &b.buffers, Logger: o.Logger, Metrics: b.events.metrics,
		Purges: b.purgesFor,
	})
	c.snapshots = snapshot.New(snapshot.Options{
		Host: snapshotHost{b}, Group: o.Group, Catalog: o.Catalog, Store: o.Store, Logger: o.Logger,
		Broker: b.self.Broker, Boot: b.boot, CaptureOn: cluster.Capture,
	})
	c.tombstones = tombstone.NewWriter(o.Store)
	c.census = catalog.NewCensus(o.Catalog)
	c.expiry = newExpiry(b)
	c.hibernated = newHibernatedStates()
	c.compactor = newCompactor(b)
	c.gc = newCollector(b)
	c.archiver = newArchiver(b)
	c.journal = newJournal(b)
	c.scrubber = newScrubber(b)
	c.credit = credit.New(creditHost{b}, o.Log.Budget, o.Now)
	c.eraser = upkeep.NewEraser(upkeep.EraserOptions{
		Host: upkeepHost{b}, Log: b.log, Catalog: o.Catalog, Store: o.Store, Metrics: b.events.metrics,
	})
	c.retentionDue = make(chan struct{}, 1)
	c.housekeeper = upkeep.NewHousekeeper(upkeep.HousekeeperOptions{Interval: o.Purge, CleanSnapshots: c.snapshots.Clean, Store: o.Store})
}
