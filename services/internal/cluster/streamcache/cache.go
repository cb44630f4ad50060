package streamcache

import (
	"context"
	"errors"
	"hash/crc32"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
)

const (
	rowTTL  = 5 * time.Second
	maxRows = 100_000

	// growthSlots is the number of counters of growth. Streams share them by the hash of their name.
	growthSlots = 1024
)

// Stream is a stream's row together with the settings that apply to it.
type Stream struct {
	catalog.StreamRow
	Effective catalog.StreamConfig
	Namespace catalog.NamespaceConfig
	// FirstLineage is the lineage in which the stream's only shard was created. It is 0 unless the
	// row comes from the creation itself.
	FirstLineage meta.Lineage

	slots   slots
	growths uint32 // The sum of those counters before the row was read.
}

// Options configure a [Cache]. Catalog is required.
type Options struct {
	Catalog *catalog.Catalog
	// Defaults are the settings that apply where neither a stream nor its namespace has any.
	Defaults catalog.StreamConfig
	// AutoCreate allows a namespace to be created together with its first stream.
	AutoCreate bool
	// Loaded, unless nil, is called with each stream that is read from the catalog. It may
	// keep the stream, but must not change it.
	Loaded func(*Stream)
	// Held, unless nil, returns what the broker's shards of a stream know of it.
	Held func(meta.StreamName) (Stream, bool)
	// Place is for [catalog.Streams.CreatePlaced].
	Place func(catalog.ShardRow) (catalog.ShardRow, error)
	// Admit, unless nil, may delay or refuse the creation of a stream. Written says that an append follows.
	Admit func(_ context.Context, _ meta.StreamName, written bool) error
}

// Cache resolves stream names. It is safe for concurrent use.
type Cache struct {
	opts        Options
	rows        *ttlcache.Cache[meta.StreamName, *Stream]
	growths     [growthSlots]atomic.Uint32 // The calls of Grown.
	updates     [growthSlots]atomic.Uint32 // The changes of namespaces.
	nameChanges [growthSlots]atomic.Int64  // The revisions of the last creations or deletes.
	signals     [growthSlots]atomic.Pointer[signal]
	outage      atomic.Pointer[time.Time] // Until when [Cache.GetHeld] does not ask the catalog.
	pauses      pauseDetector

	groupRules *ttlcache.Cache[string, groupRule] // By namespace.
}

// New returns an empty cache.
func New(opts Options) *Cache {
	return &Cache{
		opts: opts, rows: ttlcache.New[meta.StreamName, *Stream](rowTTL, maxRows),
		groupRules: ttlcache.New[string, groupRule](keepGroupRules, maxGroupRules),
	}
}

// Get returns the stream with the given name. If incarnation is not 0 and the name belongs to
// another incarnation, the error is a [meta.ErrDeleted].
func (c *Cache) Get(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation) (Stream, error) {
	if cached := c.cached(name, incarnation); cached != nil {
		return *cached, nil
	}
	s, err := c.Load(ctx, name)
	if err == nil && incarnation != 0 && s.Incarnation != incarnation {
		return Stream{}, meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted, and the name now belongs to incarnation %d", name, incarnation, s.Incarnation)
	}
	return s, c.opts.Catalog.Streams().ExplainAbsent(ctx, name, incarnation, err)
}

func (c *Cache) cached(name meta.StreamName, incarnation meta.Incarnation) *Stream {
	if c.pauses.wasPaused() { // A request may come before the owner's next call.
		c.NoteRunning()
	}
	if s, ok := c.rows.Get(name); ok && !c.MayHaveGrown(s) && (incarnation == 0 || s.Incarnation == incarnation) {
		return s
	}
	return nil
}

// KnownConfig returns the own settings of a shard's stream, if that is in the cache.
func (c *Cache) KnownConfig(id meta.ShardID) (catalog.StreamConfig, bool) {
	if s := c.cached(id.Stream, id.Incarnation); s != nil {
		return s.Config, true
	}
	return catalog.StreamConfig{}, false
}

// KnownShards returns the number of shards of a shard's stream, or 0 if that is not in the cache.
func (c *Cache) KnownShards(id meta.ShardID) uint32 {
	if s := c.cached(id.Stream, id.Incarnation); s != nil {
		return s.Shards
	}
	return 0
}

// KnownUncompacted reports whether a shard's stream is in the cache and has never been compacted.
func (c *Cache) KnownUncompacted(id meta.ShardID) bool {
	s := c.cached(id.Stream, id.Incarnation)
	return s != nil && !s.Config.EverCompacted()
}

// Load reads a stream from the catalog and replaces the cached row.
func (c *Cache) Load(ctx context.Context, name meta.StreamName) (Stream, error) {
	growths := c.sum(slotsOf(name))
	row, ns, err := c.opts.Catalog.StreamWithNamespace(ctx, name)
	if err != nil {
		c.rows.Delete(name)
		return Stream{}, err
	}
	s := c.Effective(row, ns.Config)
	s.growths = growths
	c.outage.Store(nil)
	c.rows.Put(name, &s)
	if c.opts.Loaded != nil {
		c.opts.Loaded(&s)
	}
	return s, nil
}

// Effective completes a stream's settings with those of its namespace and of the server.
func (c *Cache) Effective(row catalog.StreamRow, ns catalog.NamespaceConfig) Stream {
	return Stream{StreamRow: row, Namespace: ns, Effective: row.Config.Over(ns.Defaults).Over(c.opts.Defaults), slots: slotsOf(row.Name)}
}

// FindOrCreate is [Cache.Get] for an append or, if reading is set, for a read. It creates a
// missing stream if the namespace allows that and the caller names no incarnation.
func (c *Cache) FindOrCreate(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation, reading bool) (Stream, error) {
	s, err := c.Get(ctx, name, incarnation)
	if incarnation != 0 || !errors.Is(err, meta.ErrNotFound) {
		return s, err
	}
	return c.CreateOnUse(ctx, name, reading, err)
}

// CreateOnUse is [Cache.FindOrCreate] for a stream whose lookup has failed with the error missing.
func (c *Cache) CreateOnUse(ctx context.Context, name meta.StreamName, reading bool, missing error) (s Stream, _ error) {
	ns, nsErr := c.opts.Catalog.Namespace(catalog.Recent(ctx), name.Namespace) // The lookup was linearizable.
	if errors.Is(nsErr, meta.ErrNotFound) && c.opts.AutoCreate && !reading {
		ns, nsErr = c.createNamespace(ctx, name.Namespace)
	}
	if nsErr != nil {
		return s, nsErr
	}
	if reading && !ns.Config.CreateOnRead || !reading && !ns.Config.CreateOnAppend {
		return s, missing
	}
	if _, err := c.create(ctx, catalog.CreateStream{Name: name}, !reading); err != nil && !errors.Is(err, meta.ErrExists) {
		return s, err
	}
	return c.Get(catalog.Recent(ctx), name, 0)
}

// Create creates a stream. With [Options.AutoCreate] it also creates a missing namespace.
func (c *Cache) Create(ctx context.Context, req catalog.CreateStream) (catalog.StreamRow, error) {
	return c.CreateFor(ctx, req, false)
}

// CreateFor is [Cache.Create]. Written says that an append follows, so the stream gets its leader at once.
func (c *Cache) CreateFor(ctx context.Context, req catalog.CreateStream, written bool) (catalog.StreamRow, error) {
	row, err := c.create(ctx, req, written)
	if !errors.Is(err, meta.ErrNotFound) || !c.opts.AutoCreate {
		return row, err
	}
	if _, err := c.createNamespace(ctx, req.Name.Namespace); err != nil {
		return row, err
	}
	return c.create(ctx, req, written)
}

func (c *Cache) create(ctx context.Context, req catalog.CreateStream, written bool) (catalog.StreamRow, error) {
	if c.opts.Admit != nil {
		if err := c.opts.Admit(ctx, req.Name, written); err != nil {
			return catalog.StreamRow{}, err
		}
	}
	growths := c.sum(slotsOf(req.Name))
	var lineage meta.Lineage
	row, created, err := c.opts.Catalog.Streams().CreatePlaced(ctx, req, func(shard catalog.ShardRow) (catalog.ShardRow, error) {
		lineage = shard.Lineage
		if written && c.opts.Place != nil {
			return c.opts.Place(shard)
		}
		return shard, nil
	})
	c.Forget(req.Name)
	if created {
		c.putCreated(ctx, row, lineage, growths)
	}
	return row, err
}

// putCreated caches a new stream, so that its first use need not read it. Growths is from before the creation.
func (c *Cache) putCreated(ctx context.Context, row catalog.StreamRow, lineage meta.Lineage, growths uint32) {
	ns, err := c.opts.Catalog.Namespace(catalog.Recent(ctx), row.Name.Namespace)
	if err != nil {
		return // The first use reads the stream.
	}
	s := c.Effective(row, ns.Config)
	s.FirstLineage = lineage
	s.growths = growths
	c.rows.Put(row.Name, &s)
	if meta.Revision(c.nameChanges[s.slots.stream].Load()) > row.Revision { // The stream may have been deleted meanwhile.
		c.Forget(row.Name)
	}
}

// Namespace returns the settings of the namespace in which [Cache.Create] would create a stream.
func (c *Cache) Namespace(ctx context.Context, name string) (catalog.NamespaceConfig, error) {
	row, err := c.opts.Catalog.Namespace(ctx, name)
	if errors.Is(err, meta.ErrNotFound) && c.opts.AutoCreate {
		return catalog.NamespaceConfig{CreateOnAppend: true}, nil
	}
	return row.Config, err
}

// createNamespace creates a namespace in which an append creates its stream. If another caller
// has created the namespace in the meantime, it returns that one.
func (c *Cache) createNamespace(ctx context.Context, name string) (catalog.NamespaceRow, error) {
	row, err := c.opts.Catalog.Namespaces().Create(ctx, name, catalog.NamespaceConfig{CreateOnAppend: true}, "")
	if errors.Is(err, meta.ErrExists) {
		return c.opts.Catalog.Namespace(ctx, name)
	}
	return row, err
}

// Forget drops the cached row of a stream. Call it after the row has changed.
func (c *Cache) Forget(name meta.StreamName) { c.rows.Delete(name) }

// Grown tells the cache that a stream has gained shards or has new settings, or with the zero name that any may have.
// No row of it whose reading began before the call is served from the cache afterwards.
func (c *Cache) Grown(name meta.StreamName) {
	if name != (meta.StreamName{}) {
		c.outdate(slotOf(name))
		return
	}
	for i := range c.growths {
		c.outdate(uint32(i))
	}
}

// MayHaveGrown reports whether [Cache.Grown] has been called, since a stream was read, for it or
// for one that shares its counter.
func (c *Cache) MayHaveGrown(s *Stream) bool { return s.growths != c.sum(s.slots) }

// slots are the indexes of the counters of a stream and of its namespace.
type slots struct{ stream, namespace uint16 }

func slotsOf(name meta.StreamName) slots {
	return slots{uint16(slotOf(name)), uint16(slotOf(meta.StreamName{Namespace: name.Namespace}))}
}

func (c *Cache) sum(s slots) uint32 {
	return c.growths[s.stream].Load() + c.updates[s.namespace].Load()
}

func slotOf(name meta.StreamName) uint32 {
	return crc32.ChecksumIEEE([]byte(name.String())) % growthSlots
}

// Prune frees the memory of expired rows. The owner of the cache calls it periodically.
func (c *Cache) Prune() {
	c.rows.Prune()
	c.groupRules.Prune()
}

// Clear drops all cached rows.
func (c *Cache) Clear() { c.rows.Clear() }
