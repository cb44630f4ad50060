package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// copyRequests is how many objects are copied at once, and copyMemory how many of their bytes are held.
	copyRequests, copyMemory = 16, 512 << 20
	// A larger object is passed on in pieces of pieceSize.
	largestLoad, pieceSize = 128 << 20, 8 << 20
)

// Copying says how [Plan.Copy] copies.
type Copying struct {
	// Marks copies the manifest or the slice of every chosen mark, also where the plan changes it, and
	// only those tombstones that the snapshot lacks.
	Marks bool
	// Deep reads the segments and packs that the target has, and replaces the damaged ones. Otherwise only
	// their sizes are compared. Manifests are always read.
	Deep bool
	// Begin, unless it is nil, is told how many bytes are to be read. It returns a function that is told
	// how many are done, and one that is called at the end.
	Begin func(total int64) (progress func(done int64), end func())
}

// Copied is the result of [Plan.Copy].
type Copied struct {
	// Packs are those of the target that the plan needs, and All are these and the others.
	Packs, All *tiering.Packs
	// Unneeded are the target's other segments, manifests and index objects. Nothing of a damaged shard is unneeded.
	Unneeded []string
	// Damaged has the shards of which an object was missing or corrupt.
	Damaged map[meta.ShardID]error
}

// copier is one call of [Plan.Copy].
type copier struct {
	Copying
	p        *Plan
	to       *tiering.Store
	memory   *semaphore.Weighted
	progress func(n int64)

	mu      sync.Mutex
	present map[string]int64 // the target's objects of shards that are not known to be needed
	objects []object
	damaged map[meta.ShardID]error
}

// object is a segment, a manifest or an index object that the target lacks or has to prove.
type object struct {
	bucket.Info
	shard   meta.ShardID
	present bool
}

// Copy copies the plan's tombstones and the objects of its shards to a store that holds its claim, except
// what is there already. Slices go into new packs, so no byte of another stream is copied. It publishes no
// root and deletes nothing. If a running cluster rewrites its packs, their shards seem damaged: plan again.
func (p *Plan) Copy(ctx context.Context, to *tiering.Store, o Copying) (*Copied, error) {
	c := &copier{
		Copying: o, p: p, to: to, memory: semaphore.NewWeighted(copyMemory), progress: func(int64) {},
		present: map[string]int64{}, damaged: map[meta.ShardID]error{},
	}
	// The target's current snapshot must not lose a stream before it gains the one that has replaced it.
	tombstones := slices.DeleteFunc(slices.Clone(p.Archive.Deleted), func(t meta.Tombstone) bool {
		s := p.byID[streamID{t.Stream, t.Through}]
		return o.Marks && (s == nil || s.captured == nil)
	})
	if err := tiering.NewMender(to).Tombstones(ctx, tombstones, false); err != nil {
		return nil, err
	}
	for _, folder := range []string{segmentFolder, manifestFolder} {
		for info, err := range to.Bucket().List(ctx, folder, "") {
			if err != nil {
				return nil, err
			}
			c.present[info.Key] = info.Size
		}
	}
	shards := p.Shards()
	if err := forEach(ctx, parallel, shards, c.findObjects); err != nil {
		return nil, err
	}
	packs, err := c.findSlices(ctx, shards)
	if err != nil {
		return nil, err
	}
	defer c.begin(packs.bytes())()
	// Slices do not wait for the segments, because even a snapshot does not keep them in their place.
	both, each := errgroup.WithContext(ctx)
	both.Go(func() error { return packs.copy(each) })
	both.Go(func() error { return forEach(each, copyRequests, c.objects, c.copyObject) })
	if err := both.Wait(); err != nil {
		return nil, err
	}
	done := &Copied{Damaged: c.damaged}
	done.Packs, done.All = packs.result()
	for key := range c.present {
		if shard, ok := tiering.ShardOfKey(key); ok && c.damaged[shard] == nil {
			done.Unneeded = append(done.Unneeded, key)
		}
	}
	return done, nil
}

func (c *copier) begin(total int64) (end func()) {
	if c.Begin == nil {
		return func() {}
	}
	for _, o := range c.objects {
		total += o.Size
	}
	progress, end := c.Begin(total)
	var done atomic.Int64
	c.progress = func(n int64) { progress(done.Add(n)) }
	return end
}

// note records damage and returns nil. It returns any other error.
func (c *copier) note(shard meta.ShardID, err error) error {
	if !damaged(err) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.damaged[shard] = cmp.Or(c.damaged[shard], err)
	return nil
}

// takesCorrupt reports whether a shard's corrupt objects are copied, since parts of them may be readable.
// They wait for a plan that reports them.
func (c *copier) takesCorrupt(id meta.ShardID) bool { return c.p.opts.Deep != nil && c.p.opts.Deep(id) }

// findObjects adds the objects of a shard that the target lacks.
func (c *copier) findObjects(ctx context.Context, sh *Shard) error {
	if len(sh.losses) > 0 {
		_ = c.note(sh.id, meta.Errorf(meta.ErrCorrupt, "%s", sh.losses[0].Why))
	}
	var needed []bucket.Info
	m := sh.changed
	if sh.Mark != 0 && !sh.StoredID().IsZero() && (m == nil || c.Marks) {
		stored, err := c.p.store.LoadStored(ctx, sh.id, sh.StoredID())
		if err != nil && (m == nil || !damaged(err)) {
			return c.note(sh.id, err)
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
		named, err := c.p.salvager.Objects(ctx, m)
		if err != nil {
			return c.note(sh.id, err)
		}
		needed = append(needed, named...)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, info := range needed {
		if present := c.present[info.Key] == info.Size; !present || c.Deep || strings.HasPrefix(info.Key, manifestFolder) {
			c.objects = append(c.objects, object{info, sh.id, present})
		}
		delete(c.present, info.Key)
	}
	return nil
}

func (c *copier) copyObject(ctx context.Context, o object) error {
	defer c.progress(o.Size)
	held := min(o.Size, largestLoad)
	if err := c.memory.Acquire(ctx, held); err != nil {
		return err
	}
	defer c.memory.Release(held)
	if o.present {
		sum := crc.New()
		_, err := io.Copy(sum, io.NewSectionReader(&pieces{ctx: ctx, from: c.to.Bucket(), Info: o.Info}, 0, o.Size))
		if err == nil && sum.Sum32() == o.CRC32C || err != nil && !damaged(err) {
			return err
		}
	}
	err := c.transfer(ctx, o.Info, &o.CRC32C)
	if errors.Is(err, meta.ErrCorrupt) && c.takesCorrupt(o.shard) && !o.present {
		_ = c.note(o.shard, err)
		err = c.transfer(ctx, o.Info, nil)
	}
	return c.note(o.shard, err)
}

// transfer copies an object, provided that it has the checksum, which may be nil.
func (c *copier) transfer(ctx context.Context, info bucket.Info, sum *uint32) error {
	source := &pieces{ctx: ctx, from: c.p.store.Bucket(), Info: info}
	body := bucket.At(source, info.Size)
	if info.Size <= largestLoad {
		data, err := source.from.Get(ctx, info.Key, 0, info.Size)
		if err != nil {
			return err
		}
		if sum != nil && crc.Sum(data) != *sum {
			return meta.Errorf(meta.ErrCorrupt, "object %s: checksum mismatch: got %08x, want %08x", info.Key, crc.Sum(data), *sum)
		}
		body = bucket.Bytes(data)
	}
	_, err := c.to.Bucket().Put(ctx, info.Key, body, bucket.PutOptions{CRC32C: sum})
	return err
}

// pieces reads an object, with one request for each piece.
type pieces struct {
	bucket.Info
	ctx  context.Context
	from bucket.Bucket

	mu     sync.Mutex
	recent []piece
}

type piece struct {
	at   int64
	data []byte
}

func (p *pieces) ReadAt(b []byte, at int64) (n int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n < len(b) {
		if at >= p.Size {
			return n, io.EOF
		}
		start := at / pieceSize * pieceSize
		i := slices.IndexFunc(p.recent, func(x piece) bool { return x.at == start })
		if i < 0 {
			data, err := p.from.Get(p.ctx, p.Key, start, min(pieceSize, p.Size-start))
			if err != nil {
				return n, err
			}
			p.recent, i = slices.Insert(p.recent[:min(len(p.recent), largestLoad/pieceSize-1)], 0, piece{start, data}), 0
		}
		copied := copy(b[n:], p.recent[i].data[at-start:])
		n, at = n+copied, at+int64(copied)
	}
	return n, nil
}

// copyAttempts bounds how often a copy begins again because objects have moved.
const copyAttempts = 5

// Copy plans a bucket and copies the plan. If that meets damage which the plan does not know, it plans again
// and reads all records of those shards, so the plan's losses are true. Accept may refuse each plan.
func Copy(ctx context.Context, from, to *tiering.Store, o Options, c Copying, accept func(*Plan) error) (*Plan, *Copied, error) {
	suspects, deep := map[meta.ShardID]bool{}, o.Deep
	o.Deep = func(id meta.ShardID) bool { return suspects[id] || deep != nil && deep(id) }
	for attempt := 1; ; attempt++ {
		p, err := Read(ctx, from, o)
		if err != nil {
			return nil, nil, err
		}
		var done *Copied
		if err = accept(p); err == nil {
			done, err = p.Copy(ctx, to, c)
		}
		if err != nil {
			p.Close()
			return nil, nil, err
		}
		for id, damage := range done.Damaged {
			if sh := p.shard(id); !sh.read || sh.damage == nil && len(sh.losses) == 0 && sh.notice == "" {
				suspects[id], err = true, fmt.Errorf("copying shard %s: %w", id, damage)
			}
		}
		if err == nil {
			return p, done, nil
		}
		if p.Close(); attempt == copyAttempts {
			return nil, nil, err
		}
	}
}
