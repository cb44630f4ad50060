package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/recovery/outdated"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/repair"
	"github.com/varve-io/varve/services/internal/storage/upkeep"
	"github.com/varve-io/varve/wal"
)

// Broker is one broker. Make it with [Open].
type Broker struct {
	components

	// These fields do not change after Open.
	opts     Options
	log      *wal.Log
	network  Network // nil if there are no other brokers
	events   *events
	cores    *replica.Prepared // the configuration that all replicas share
	self     meta.Member
	descends func(meta.StorageID) bool // reports whether this directory had a storage id earlier
	boot     meta.BootNonce
	began    time.Time // the origin of every moment

	shards        shardTable
	facts         factsTable
	busy          busy
	watch         catalogWatch
	inbox         inbox
	outbox        outbox
	commitQueries commitQueries
	placer        placer
	connections   connections
	evictor       evictor
	departures    departures
	wakes         *job.Queue
	pushes        pushWatch
	memory        memoryGuard
	logWatch      logWatch
	traffic       traffic
	observer      atomic.Pointer[Observer]
	feeds         atomic.Pointer[feed.Service]
	lateMarkers   atomic.Int64 // See admitMarker.
	lastCommit    atomic.Int64 // See [Horizon.LastCommit].
	recorded      atomic.Pointer[RecordedHorizon]

	writes  sync.Pool     // of *queued
	scratch sync.Pool     // of *replica.Scratch
	buffers batch.Pool    // see Buffers
	begun   atomic.Uint64 // numbers the instances of replicas
	leading atomic.Int64  // counts the shards that are served here
	grants  chan struct{} // has a token for each election that uses the catalog

	closing atomic.Bool
	drained context.Context // ends when closing is set
	drain   context.CancelFunc
	broken  chan error // holds the first write of a shard that the log refused
}

// Open recovers the log, applies the tombstones of what it holds, and starts the
// broker's goroutines in opts.Group. Ctx bounds only the opening.
func Open(ctx context.Context, opts Options) (*Broker, error) {
	opts = opts.withDefaults()
	if err := opts.validate(); err != nil {
		return nil, err
	}
	b := &Broker{
		opts: opts, began: time.Now(), broken: make(chan error, 1), grants: make(chan struct{}, maxGrants),
		shards: shardTable{ignoreIncarnation: opts.Twins.StateByName, names: map[meta.StreamName]*heldName{}, pins: map[meta.StreamName]int{}},
	}
	b.watch = catalogWatch{b, make(chan struct{}, maxWakingFollowers), newFoldedReplicas(), &interruptedWakes{b: b}}
	b.inbox = inbox{b: b, entered: make(chan struct{}), learning: map[meta.ShardID]*replica.Message{}}
	b.outbox = outbox{b: b, reads: make(chan logRead, 256)}
	b.placer = placer{b: b, wake: make(chan struct{}, 1)}
	b.connections.wake = make(chan struct{}, 1)
	b.evictor.b = b
	b.wakes = newWakeQueue()
	b.scratch.New = func() any { return new(replica.Scratch) }
	b.writes.New = newQueued
	b.drained, b.drain = context.WithCancel(context.Background())
	b.events = newEvents(opts.Logger, opts.Metrics)
	// The log's callbacks use these two, possibly while it opens.
	b.upkeep = upkeep.NewCheckpointer(upkeepHost{b})
	b.repairs = repair.NewRunner(repair.Options{Host: repairHost{b}, Catalog: opts.Catalog, Group: opts.Group, Logger: opts.Logger, Metrics: b.events.metrics})

	log, found, err := b.openLog(ctx)
	if err != nil {
		return nil, err
	}
	b.log = log
	id := log.Identity()
	b.self = meta.Member{Broker: opts.Log.Broker, Storage: id.Storage}
	b.descends, b.boot = id.DescendsFrom, id.Boot
	b.build(b)
	b.cores = replica.Config{Self: b.self, Boot: b.boot, Limits: replica.Limits{HoldCommit: true}, Twins: opts.Twins.Cores}.Prepare()
	if !id.Kept && !id.Predecessor.IsZero() {
		opts.Logger.Warn("this data directory has a new storage id because it may have lost unsynced writes", "storage", id.Storage.String(), "before", id.Predecessor.String(), "why", id.Why)
	}
	if err := b.start(ctx, found); err != nil {
		log.Kill() // nothing was offered to anybody; the directory is as the last stop left it
		return nil, err
	}
	return b, nil
}

func (b *Broker) start(ctx context.Context, found *replay) error {
	if err := run.RetryAtStart(ctx, func() error { return b.register(ctx) }, meta.ErrConflict); err != nil {
		return err
	}
	started, err := b.opts.Catalog.Revision(ctx)
	if err != nil {
		return err
	}
	openFirst := b.opts.Twins.OpenFirst
	if openFirst {
		b.adopt(found)
		clear(found.shards)
	}
	view, assigned, err := b.watch.applyTombstones(ctx, found)
	if err != nil {
		return err
	}
	recovered, err := b.compareWithCatalog(ctx, found, assigned)
	if err != nil {
		view.Close()
		return err
	}
	if recovered != 0 {
		b.expiryClock.noteRecovered()
	}
	b.adopt(found)
	if err := b.adoptCorruption(ctx, found, assigned); err != nil {
		view.Close()
		return err
	}
	found.shards = nil // the log keeps its options, and they name the replay
	if !openFirst {    // This would apply the tombstones too.
		b.watch.reportUnknown(ctx, catalog.Update{Assigned: assigned})
	}
	b.events.collect(b)
	b.memory.start(b)
	b.opts.Group.Go("log watch", b.watchLog)
	if err := b.wallClock.Start(ctx, b.opts.Group); err != nil {
		return err
	}
	if err := b.enter(ctx); err != nil {
		view.Close()
		return err
	}
	b.opts.Group.Go("census", b.census.Run)
	b.opts.Group.Go("features", b.followFeatures)
	b.opts.Group.Go("baseline snapshot", b.snapshots.RecordBaseline)
	b.opts.Group.Go("growth", b.followGrowth)
	b.followSettings(started)
	b.opts.Group.Go("expiry", b.expiry.Run)
	b.opts.Group.Go("upkeep", func(ctx context.Context) error { return b.upkeep.Run(ctx, b.log) })
	b.archiver.Start()
	b.opts.Group.Go("housekeeping", b.housekeeper.Run)
	b.opts.Group.Go("retention", b.runRetention)
	b.opts.Group.Go("garbage collection", b.gc.Run)
	b.opts.Group.Go("compactor", b.compactor.Run)
	b.opts.Group.Go("journal", b.journal.Run)
	b.opts.Group.Go("journal", b.journal.RunProgress)
	b.opts.Group.Go("outdated catalog", func(ctx context.Context) error { return outdated.Watch(ctx, b.opts.Catalog, recovered) })
	b.opts.Group.Go("tombstones", newFolder(b).Run)
	b.opts.Group.Go("catalog pages", newCatalogPager(b).run)
	b.opts.Group.Go("tombstones", func(ctx context.Context) error { return b.watch.folded.run(ctx, b) })
	if !b.opts.Twins.NoScrub {
		b.opts.Group.Go("scrub", b.scrubber.Run)
	}
	b.evictor.start(assigned)
	b.watch.wakes.note(catalog.Update{Assigned: assigned})
	b.opts.Group.Go("wakes", b.wakes.Run)
	b.opts.Group.Go("hold", b.followHold)
	b.opts.Group.Go("watch", func(ctx context.Context) error { return b.watch.run(ctx, view) })
	b.opts.Group.Go("storage", b.guard)
	b.opts.Group.Go("erasure", b.eraser.Run)
	b.opts.Group.Go("purged copies", b.runPurges)
	b.repairs.Enable()
	for _, s := range b.shards.unsorted() {
		repairShard{s}.resumeRepair()
	}
	return nil
}

// register reports this start to the catalog, before anything of the directory is
// offered to anybody.
func (b *Broker) register(ctx context.Context) error {
	id := b.log.Identity()
	verdict, why, err := b.opts.Catalog.DataDirs().Register(ctx, b.copyRow())
	if err != nil {
		return fmt.Errorf("registering the data directory: %w", err)
	}
	if verdict == catalog.Stranger {
		return meta.Errorf(meta.ErrStranger, "data directory %s (storage %s): %s; put back the newest state of that directory, or move everything in it but catalog and objects aside to recover from the other replicas and the bucket",
			b.opts.Log.Dir, id.Storage, why)
	}
	return nil
}

func (b *Broker) copyRow() catalog.CopyRow {
	id := b.log.Identity()
	return catalog.CopyRow{Storage: id.Storage, Broker: b.self.Broker, Start: id.StartCount, Boot: id.Boot, Synced: uint64(b.log.Synced())}
}

// adopt makes a shard of everything the log gave back that is still wanted.
func (b *Broker) adopt(found *replay) {
	kept := b.log.Identity().Kept
	numbers := make([]wal.ShardNumber, 0, len(found.shards))
	for n := range found.shards {
		numbers = append(numbers, n)
	}
	slices.Sort(numbers)
	for _, n := range numbers {
		r := found.shards[n]
		if b.shards.find(r.id) != nil {
			continue
		}
		if d := r.state; !kept && (d.Lineage() != 0 || d.Promise() != 0 || d.Last() != 0) {
			// One that held nothing stays trusted: it is the same as a directory that
			// never had the shard, and the row says whether that counts.
			d.Estrange()
		}
		start, _ := b.log.Bounds(n)
		r.state.CommitDropped(start)
		s := newShard(b, r.id, n, r.state)
		if r.broken != nil {
			s.alarm = r.broken
			b.events.alarm(r.id, r.broken)
		}
		b.shards.add(s)
		if v := r.state.View(); v.Droppable > 0 {
			b.log.Drop(n, v.Droppable) // the log forgets what it was told before a stop
		}
	}
	for _, name := range b.shards.allNames() {
		b.shards.remove(name) // It stays if it has a shard.
	}
}

// shard finds a shard of a stream that the catalog knows, or begins to hold it.
func (b *Broker) shard(ctx context.Context, id meta.ShardID) (*shard, error) {
	if b.closing.Load() {
		return nil, meta.Errorf(meta.ErrUnavailable, "broker %s is stopping: try again or use another broker", b.self.Broker)
	}
	s := b.shards.find(id)
	if s != nil {
		return s, nil
	}
	b.shards.pin(id.Stream)
	defer b.shards.unpin(id.Stream)
	// Begin to hold it, on the catalog's word: the row says that it was created,
	// and no tombstone covers it.
	row, err := b.rowToLead(ctx, id)
	if err != nil {
		return nil, err
	}
	// Not held for being asked for: only who leads or is named a member holds it.
	unheld := newShard(b, id, 0, replica.NewDurable())
	if _, err := unheld.grantUnheld(ctx, row); elsewhere(err) || errors.Is(err, meta.ErrNotFound) {
		return nil, b.named(err)
	}
	s, later, err := b.shards.hold(b, id)
	if later == 0 {
		return s, err
	}
	// A later incarnation is held: this one was deleted since the catalog was read,
	// or the catalog is an older one.
	if _, err := b.opts.Catalog.Shard(ctx, id); err != nil {
		return nil, err
	}
	return nil, meta.Errorf(meta.ErrConflict, "stream %s: the catalog has incarnation %d, but this broker holds the later %d: check whether an older catalog was restored", id.Stream, id.Incarnation, later)
}

// droppable is up to where the log may drop a shard's entries.
func (b *Broker) droppable(s *shard, c replica.Committed) meta.LSN {
	if b.opts.Twins.DropAtMark {
		return s.durable.View().ArchivedEnd
	}
	return c.Droppable
}

// Identity is this broker's place, and what its directory is.
func (b *Broker) Identity() (meta.Member, meta.BootNonce) { return b.self, b.boot }

// Err says why the log failed, or nil.
func (b *Broker) Err() error { return b.log.Err() }

// guard ends the group when the log is poisoned: a broker whose storage failed
// acknowledges nothing more and stops.
func (b *Broker) guard(ctx context.Context) error {
	select {
	case <-b.log.Failed():
		return meta.Errorf(meta.ErrPoisoned, "the log failed, so the broker acknowledges no more appends: %w", b.log.Err())
	case err := <-b.broken:
		return meta.Errorf(meta.ErrPoisoned, "the log refused a write: %w", err)
	case <-ctx.Done():
		return nil
	}
}

// storageFailed ends the broker when the log refuses a write: the shard's state
// has run ahead of its log, and only a start puts that right.
func (b *Broker) storageFailed(err error) {
	if errors.Is(err, wal.ErrClosed) {
		return // the broker is stopping
	}
	select {
	case b.broken <- err:
	default:
	}
}

// Drain stops taking requests. What is under way is still answered.
func (b *Broker) Drain() {
	b.closing.Store(true)
	b.drain()
}

// Close stops a broker whose group has been stopped and has ended: it writes a
// checkpoint, so that the next start replays little, and records the clean stop.
func (b *Broker) Close(ctx context.Context) error {
	b.Drain()
	if b.log.Err() == nil {
		if err := b.log.Checkpoint(ctx, (upkeepHost{b}).Capture); err != nil && !errors.Is(err, meta.ErrPoisoned) {
			b.opts.Logger.Warn("the final checkpoint failed; the next start replays more of the log", "error", err)
		}
	}
	err := b.log.Close(ctx)
	if err == nil {
		// With the last position known, no older state of the directory can pass for it.
		if err := b.opts.Catalog.DataDirs().NoteSynced(ctx, b.copyRow()); err != nil {
			b.opts.Logger.Warn("recording the log's final position in the catalog failed", "error", err)
		} else {
			b.wallClock.Report(ctx) // The next start compares its clock with it.
			b.journal.RecordStop(ctx)
		}
	}
	for _, s := range b.shards.all() {
		s.end(meta.Errorf(meta.ErrUnavailable, "broker %s has stopped", b.self.Broker))
	}
	return err
}

// Kill stops a broker as a crash would. For tests.
func (b *Broker) Kill() {
	b.Drain()
	b.log.Kill()
	for _, s := range b.shards.all() {
		s.end(meta.Errorf(meta.ErrUnavailable, "broker %s was killed", b.self.Broker))
	}
}
