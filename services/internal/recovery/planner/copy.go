package planner

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/services/internal/base/spool"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

const (
	// copyRequests is how many objects are copied at once, and copyMemory how many of their bytes are held.
	copyRequests, copyMemory = 64, 512 << 20
	// A copy begins with firstMemory of that, and each transfer that takes less than quickTransfer adds its size. On
	// a narrow link, more requests at once would only time out.
	firstMemory, quickTransfer = 160 << 20, 5 * time.Second
	wideRate                   = 8 << 20 // Bytes a second.
	// A larger object is passed on in pieces of pieceSize. One request reads at most rangeSize.
	largestLoad, pieceSize, rangeSize = 128 << 20, 32 << 20, 8 << 20
)

// Copying says how [Copy] copies.
type Copying struct {
	// Deep reads the segments and packs that the target has, and replaces the damaged ones. Otherwise only
	// their sizes are compared. Manifests are always read.
	Deep bool
	// Begin, unless it is nil, is told how many bytes are to be read. It returns a function that is told
	// how many are done, and one that is called at the end.
	Begin func(total int64) (progress func(done int64), end func())
}

// copier is one attempt of [Copy].
type copier struct {
	Copying
	*Copied
	p        *Plan
	memory   *semaphore.Weighted
	withheld int64       // the part of the memory that is not in use yet; guarded by mu
	wide     atomic.Bool // The last large transfer reached wideRate, so the link has the capacity for several connections.
	progress func(n int64)

	objects *spool.Sorter[object]
	wanted  *spool.Sorter[wanted]
	total   atomic.Int64              // how many bytes both have
	failed  map[meta.ShardID][]string // the keys of the damaged objects
	// reported has the shards that the plan has read and found damaged. Their corrupt objects are copied, since parts
	// of those may be readable.
	reported map[meta.ShardID]bool
}

// object is a segment, a manifest or an index object that the target lacks or has to prove.
type object struct {
	bucket.Info
	Shard   meta.ShardID
	Present bool
}

func newCopier(p *Plan, to *tiering.Store, o Copying) *copier {
	dir, memory := p.opts.Scratch, semaphore.NewWeighted(copyMemory)
	memory.TryAcquire(copyMemory - firstMemory)
	return &copier{
		Copying: o, p: p, memory: memory, withheld: copyMemory - firstMemory, progress: func(int64) {},
		failed: map[meta.ShardID][]string{}, reported: map[meta.ShardID]bool{},
		objects: spool.New(dir, func(a, b *object) int { return strings.Compare(a.Key, b.Key) }),
		wanted:  spool.New(dir, func(a, b *wanted) int { return compareAddresses(a.Entry, b.Entry) }),
		Copied: &Copied{
			Damaged: map[meta.ShardID]error{}, to: to, scratch: dir, number: tiering.FirstRoot,
			items:   spool.New(dir, func(a, b *item) int { return a.Of.Compare(b.Of) }),
			indexed: map[pack.Key]bool{}, dropped: map[pack.Key]bool{},
		},
	}
}

// marks reports whether the manifest or the slice of every chosen mark is copied, also where the plan changes it.
func (c *copier) marks() bool { return c.p.opts.Goal == ToBackUp }

func (c *copier) run(ctx context.Context) error {
	defer c.objects.Close()
	defer c.wanted.Close()
	for _, step := range []func(context.Context) error{c.copyTombstones, c.addPlanned, c.read, c.dropPacks, c.findLacking, c.copyLacking} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if len(c.Damaged) == 0 {
		return nil
	}
	return c.each(func(h *holding) { // The source could not replace the slices of a damaged shard.
		for i := 0; i < len(h.entries) && c.Damaged[h.id] != nil; i++ {
			delete(c.dropped, h.entries[i].Pack)
		}
	})
}

func (c *copier) addPlanned(context.Context) error {
	return c.p.streams.Each(func(s *Stream) error {
		for _, sh := range s.restoredShards() {
			if sh.Read && (sh.Damage != nil || len(sh.Losses) > 0 || sh.Notice != "") {
				c.reported[sh.Of] = true
			}
			if sh.Mark != 0 || len(sh.Losses) > 0 {
				c.items.Add(&item{Of: sh.Of, Planned: sh}, sh.size())
			}
		}
		return nil
	})
}

func (c *copier) findLacking(ctx context.Context) error {
	return c.batches(func(all []*holding) error {
		var entries []pack.Entry
		for _, h := range all {
			if h.planned != nil {
				entries = append(entries, h.planned.Entries...)
			}
		}
		source := salvager(c.p.source, c.p.Packs, entries)
		defer source.Close()
		return forEach(ctx, parallel, all, func(ctx context.Context, h *holding) (err error) {
			if h.planned != nil {
				err = cmp.Or(c.findObjects(ctx, source, h.planned, h.objects), c.findSlices(ctx, source.Store(), h))
			}
			for key := range h.objects {
				c.items.Add(&item{Of: h.id, Unneeded: key}, 0)
			}
			return err
		})
	})
}

func (c *copier) copyLacking(ctx context.Context) error {
	if c.Begin != nil {
		progress, end := c.Begin(c.total.Load())
		defer end()
		var done atomic.Int64
		c.progress = func(n int64) { progress(done.Add(n)) }
	}
	// Slices do not wait for the segments, because even a snapshot does not keep them in their place.
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return c.copySlices(ctx) })
	both.Go(func() error {
		return c.objects.Batches(batchItems, func(some []*object) error { return forEach(ctx, copyRequests, some, c.copyObject) })
	})
	return both.Wait()
}

// note records the damage of an object and returns nil. It returns any other error.
func (c *copier) note(shard meta.ShardID, key string, err error) error {
	if !damaged(err) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Damaged[shard], c.failed[shard] = cmp.Or(c.Damaged[shard], err), append(c.failed[shard], key)
	return nil
}

// findObjects adds the objects of a shard that the target lacks, and removes the needed ones from those that it has.
func (c *copier) findObjects(ctx context.Context, source *tiering.Salvager, sh *Shard, has map[string]int64) error {
	if len(sh.Losses) > 0 {
		_ = c.note(sh.Of, "", meta.Errorf(meta.ErrCorrupt, "%s", sh.Losses[0].Why))
	}
	var needed []bucket.Info
	m := sh.Changed
	if sh.Mark != 0 && !sh.StoredID().IsZero() && (m == nil || c.marks()) {
		stored, err := source.Store().LoadStored(ctx, sh.Of, sh.StoredID())
		if err != nil && (m == nil || !damaged(err)) {
			return c.note(sh.Of, tiering.ManifestKey(sh.Of, sh.StoredID()), err)
		}
		if err == nil {
			data, err := stored.Encode()
			if err != nil {
				return err
			}
			needed = append(needed, bucket.Info{Key: stored.Key(), Size: int64(len(data)), CRC32C: crc.Sum(data)})
			stored.StartOffset = sh.StartOffset // A later slice may have trimmed some of it.
			m = cmp.Or(m, stored)
		}
	}
	if m != nil {
		named, err := source.Objects(ctx, m)
		if err != nil {
			return c.note(sh.Of, m.Key(), err)
		}
		needed = append(needed, named...)
	}
	for _, info := range needed {
		if present := has[info.Key] == info.Size; !present || c.Deep || strings.HasPrefix(info.Key, manifestFolder) {
			c.objects.Add(&object{info, sh.Of, present}, 0)
			c.total.Add(info.Size)
		}
		delete(has, info.Key)
	}
	return nil
}
