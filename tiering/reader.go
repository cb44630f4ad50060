package tiering

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/segment"
)

// Reader reads a shard's archived records on any broker; it needs no leader. It
// has one user at a time and pins what its manifest names against sweeps of the
// same Store until it is closed or given a newer manifest.
//
// It keeps the block it is in and the index of its segment, so a scan downloads
// each once however small the cache is; while all readers together keep more than
// the cache may hold, a further one does without.
type Reader struct {
	s       *Store
	refetch func(context.Context) (*Manifest, error)
	m       atomic.Pointer[Manifest] // written by the user, read by sweeps

	position
	resume struct { // the entries before byte at of this block end at or below the offset
		key    download.CacheKey
		at     int
		offset meta.Offset
	}
	packed struct { // the slices that hold the offsets of this manifest from the last read on
		manifest *Manifest
		extents  []pack.Extent
	}
	lent []download.Piece // the blocks of the last page
}

// NewReader makes a reader over a manifest. Refetch is called when an object that
// the manifest names is gone; it returns the shard's newest written manifest
// ([Store.Newest] does), and nil means that the shard has none.
func (s *Store) NewReader(m *Manifest, refetch func(context.Context) (*Manifest, error)) *Reader {
	r := &Reader{s: s, refetch: refetch, position: newPosition(s)}
	r.m.Store(m)
	s.mu.Lock()
	s.readers[r] = struct{}{}
	s.mu.Unlock()
	return r
}

// Close gives up the reader's pin. Pages handed out stay valid. A new reader that continues after the
// last page within five seconds takes over the read-ahead.
func (r *Reader) Close() {
	r.leave()
	r.s.mu.Lock()
	delete(r.s.readers, r)
	r.s.mu.Unlock()
}

// Release says that the last page is not used any more, so that its memory may serve another.
// A page that is not released stays valid for ever.
func (r *Reader) Release() {
	for _, p := range r.lent {
		r.s.cache.Release(p)
	}
	r.lent = nil
}

// Hold keeps the last page valid beyond [Reader.Release], until release is called. It returns how
// much memory that keeps. Any goroutine may call release, once.
func (r *Reader) Hold() (bytes int, release func()) {
	lent := r.lent
	for _, p := range lent {
		p.Retain()
		bytes += cap(p.Bytes)
	}
	return bytes, func() {
		for _, p := range lent {
			r.s.cache.Release(p)
		}
	}
}

// Manifest is what the reader reads by.
func (r *Reader) Manifest() *Manifest { return r.m.Load() }

// Update makes the reader read by a newer manifest of the same shard.
func (r *Reader) Update(m *Manifest) { r.m.Store(m) }

// Page is what one read returns.
type Page struct {
	// Entries hold the records, batch by batch, in order. The first and, where
	// segments overlap, later ones may begin below the offset they were read for:
	// records below it are to be left out. Bytes are shared and read-only.
	Entries []entry.Entry
	From    meta.Offset // first offset that the page answers for
	Next    meta.Offset // where to go on; compaction has removed the offsets below it that no entry has
	End     bool        // nothing archived lies at Next: go on in the log
}

// Read returns whole batches from an offset on: at least one, if any, and further
// ones up to maxBytes. It returns early, without an error, with what it has when
// the rest can't be had, and after a second or half of the time that ctx leaves,
// whichever is sooner. An offset below the start is a [*meta.OffsetOutOfRange]
// (its End is the end of what is archived), one at or past the archived end an
// empty page with End set.
//
// A [*DamagedError] names the object and the offsets that can't be read; a read
// from beyond them works. When ctx ends, the error is a [meta.ErrUnavailable] and
// the download goes on for a few seconds: the same read again finds it. An object in
// an archived storage class is an [ErrUnreadable].
func (r *Reader) Read(ctx context.Context, from meta.Offset, maxBytes int) (Page, error) {
	return r.read(ctx, from, &pageLimit{maxBytes: maxBytes})
}

// ReadRun is [Reader.Read], but the page ends at the first gap that compaction has left, and Next
// lies after that gap. The page has no entries if the offset lies in a gap.
func (r *Reader) ReadRun(ctx context.Context, from meta.Offset, maxBytes int) (Page, error) {
	return r.read(ctx, from, &pageLimit{maxBytes: maxBytes, dense: true})
}

// pageTime is how long a read goes on adding to a page.
const pageTime = time.Second

// pageDeadline returns when a page that has entries is returned. A page from many small objects would
// otherwise use up the caller's time, and every retry would fail in the same way.
func pageDeadline(ctx context.Context) time.Time {
	limit := pageTime
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return time.Now().Add(limit)
}

// pageLimit says where a page ends.
type pageLimit struct {
	size, maxBytes int
	dense          bool // The page ends at a gap.
}

// skip moves the page's end over a gap, and reports whether that ends the page.
func (l *pageLimit) skip(p *Page, to meta.Offset) (full bool) {
	p.Next = to
	return l.dense
}

func (r *Reader) read(ctx context.Context, from meta.Offset, limit *pageLimit) (Page, error) {
	p := Page{From: from, Next: from}
	r.lent = nil
	r.takeOver(from)
	gone := "" // the object last found missing
	until := pageDeadline(ctx)
	for len(p.Entries) == 0 || limit.size < limit.maxBytes && time.Now().Before(until) {
		m := r.m.Load()
		if p.Next < m.StartOffset {
			return r.finish(p, &meta.OffsetOutOfRange{Asked: p.Next, Start: m.StartOffset, End: m.NextOffset})
		}
		var ref *meta.SegmentRef
		var err error
		if !m.packedWithin(p.Next, p.Next+1) {
			ref, err = r.s.find(ctx, m, aboveOffset(p.Next))
		}
		full := false
		switch {
		case err != nil:
		case ref != nil && !m.packedWithin(p.Next, ref.FirstOffset):
			full, err = r.take(ctx, ref, &p, limit)
		case m.packedWithin(p.Next, m.NextOffset):
			full, err = r.takePacked(ctx, m, &p, limit)
		default:
			p.End, full = true, true
		}
		if lost := lostObject(err, ref); lost != nil {
			err = r.refresh(ctx, m, lost, &gone)
		}
		if err != nil {
			return r.finish(p, err)
		}
		if full {
			break
		}
	}
	return r.finish(p, nil)
}

func (r *Reader) finish(p Page, err error) (Page, error) {
	if len(p.Entries) > 0 {
		err = nil
	}
	if err == nil {
		if r.continuesAt(p.From) {
			r.low, r.next = p.From, max(r.next, p.Next)
		} else {
			r.low, r.next = p.From+1, p.Next // The same point read again is no scan.
		}
		r.goesOn = r.next < r.m.Load().NextOffset
	}
	return p, err
}

// take adds one block's batches to the page. It reports that the page is full
// when the next batch does not fit.
func (r *Reader) take(ctx context.Context, ref *meta.SegmentRef, p *Page, limit *pageLimit) (full bool, err error) {
	x, err := r.index(ctx, ref)
	if err != nil {
		return false, err
	}
	i := x.ByOffset(p.Next)
	compacted := x.Compaction != nil && ref.FirstOffset <= p.Next
	if compacted && i == len(x.Blocks) {
		return limit.skip(p, ref.NextOffset), nil
	}
	if i == len(x.Blocks) {
		err := meta.Errorf(meta.ErrCorrupt, "its index ends at offset %d, before %d", x.NextOffset, ref.NextOffset)
		return false, r.s.client.name(err, ref, ref.IndexAt, ref.IndexLen, p.Next, ref.NextOffset)
	}
	k := &x.Blocks[i]
	if r.scanning(p) {
		r.prefetch(ctx, ref, x, i)
	}
	data, err := r.block(ctx, ref, k)
	if err != nil {
		return false, err
	}
	return r.takeBlock(ref, k, r.s.cacheKey(ref.Key, k.At), data, compacted, p, limit)
}

// scanning reports whether a page continues a scan, and ends the scan if it does not.
func (r *Reader) scanning(p *Page) bool {
	if len(p.Entries) > 0 || r.continuesAt(p.From) {
		return true
	}
	r.ahead.near = 0
	if r.ahead.scan.Started() {
		r.ahead.scan.End()
		r.ahead = readAhead{scan: r.s.downloads.NewScan()}
	}
	return false
}

// takeBlock adds the batches of a verified block to the page, up to k.NextOffset.
func (r *Reader) takeBlock(ref *meta.SegmentRef, k *segment.Block, key download.CacheKey, data []byte, compacted bool, p *Page, limit *pageLimit) (full bool, err error) {
	before := p.Next
	// A block with many gaps is read in many pages, which must not each walk it from its start.
	if r.resume.key != key || r.resume.offset > p.Next {
		r.resume.key, r.resume.at, r.resume.offset = key, 0, 0
	}
	for e, err := range segment.Entries(data[r.resume.at:]) {
		if p.Next >= k.NextOffset { // A slice may continue with records that are not this manifest's.
			break
		}
		var end meta.Offset
		if err == nil {
			end, err = segment.NextOffset(&e)
		}
		if err == nil && e.Offset > p.Next && !compacted {
			err = meta.Errorf(meta.ErrCorrupt, "offsets %d to %d are missing, and compaction has not removed them", p.Next, e.Offset-1)
			return false, r.s.client.name(err, ref, k.At, int64(k.Len), p.Next, e.Offset)
		}
		if err != nil {
			return false, r.s.client.name(err, ref, k.At, int64(k.Len), p.Next, k.NextOffset)
		}
		if end > p.Next {
			if e.Offset > p.Next && limit.skip(p, e.Offset) || len(p.Entries) > 0 && limit.size+e.Size() > limit.maxBytes {
				return true, nil
			}
			p.Entries = append(p.Entries, e)
			p.Next = end
			limit.size += e.Size()
		}
		r.resume.at, r.resume.offset = r.resume.at+e.Size(), end
	}
	if p.Next == before {
		err := meta.Errorf(meta.ErrCorrupt, "its index says that the block ends at offset %d, but the block has no records at or after offset %d", k.NextOffset, before)
		return false, r.s.client.name(err, ref, k.At, int64(k.Len), before, k.NextOffset)
	}
	return false, nil
}

func (r *Reader) index(ctx context.Context, ref *meta.SegmentRef) (*segment.Index, error) {
	if r.held.index != nil && r.held.ref == ref.Key {
		return r.held.index, nil
	}
	x, err := r.s.index(ctx, ref)
	if err == nil {
		r.held.ref, r.held.index = ref.Key, x
	}
	return x, err
}

func (r *Reader) block(ctx context.Context, ref *meta.SegmentRef, k *segment.Block) ([]byte, error) {
	return r.borrow(r.s.cacheKey(ref.Key, k.At), func() (download.Piece, bool, error) { return r.s.block(ctx, ref, k) })
}

// borrow returns a block for the current page: the one that the reader holds, or else that of get.
func (r *Reader) borrow(key download.CacheKey, get func() (p download.Piece, waited bool, err error)) ([]byte, error) {
	holdsBlock := r.held.block.Bytes != nil
	if holdsBlock && r.held.key == key {
		r.held.block.Retain()
		r.lent = append(r.lent, r.held.block)
		return r.held.block.Bytes, nil
	}
	if holdsBlock {
		r.ahead.scan.Passed(r.held.key)
	}
	p, waited, err := get()
	if waited {
		r.ahead.scan.Waited()
	}
	if err != nil {
		return nil, err
	}
	r.keep(key, p)
	r.lent = append(r.lent, p)
	return p.Bytes, nil
}

// keep holds a block for the next page, in place of the one before.
func (r *Reader) keep(key download.CacheKey, p download.Piece) {
	n := int64(len(p.Bytes))
	if r.s.held.Add(n-int64(len(r.held.block.Bytes))) > r.s.mostHeld() {
		r.s.held.Add(-n)
		key = download.CacheKey{}
		p = download.Piece{}
	}
	p.Retain()
	r.s.cache.Release(r.held.block)
	r.held.key = key
	r.held.block = p
}

// mostHeld is how many bytes readers keep, all together.
func (s *Store) mostHeld() int64 { return max(s.opt.CacheBytes, 64*int64(s.opt.BlockSize)) }

// lostObject returns the object that an error says is missing, nil if it is
// another error.
func lostObject(err error, ref *meta.SegmentRef) *missingError {
	if err == nil || !missing(err) {
		return nil
	}
	var lost *missingError
	if errors.As(err, &lost) {
		return lost
	}
	if ref == nil {
		return nil
	}
	return &missingError{ref.Key, ref.FirstOffset, ref.NextOffset, err}
}

// refresh gets the newest manifest after an object was found missing. The second
// time in one read that the same object is named is an error: it is not there.
func (r *Reader) refresh(ctx context.Context, had *Manifest, lost *missingError, gone *string) error {
	if *gone == lost.key && lost.key == pack.Folder {
		return r.s.hole(had.Shard, lost.first, lost.next)
	}
	if *gone == lost.key {
		return r.s.client.damaged(&DamagedError{
			Key: lost.key, First: lost.first, Next: lost.next,
			Err: meta.Errorf(meta.ErrCorrupt, "it is missing from %s, although shard %s needs it", r.s.bucket.Location(), had.Shard),
		})
	}
	*gone = lost.key
	m, err := r.refetch(ctx)
	if err != nil {
		return meta.Errorf(meta.ErrUnavailable, "object %s is gone and the newest manifest cannot be read: %w", lost.key, err)
	}
	if m != nil && within(lost.key, pack.Folder) && m.Lineage == had.Lineage && m.Mark < had.Mark {
		return nil // The newest slice is the missing one. The older manifest would hide that.
	}
	if m == nil {
		return meta.Errorf(meta.ErrNotFound, "object %s is gone and so is every manifest of %s", lost.key, had.Shard)
	}
	r.m.Store(m)
	return nil
}

// FindTime returns the first archived offset whose append time is not before t,
// never below the start offset. Found is false when there is none: then the
// answer is in the log, or the end of it. All records of a batch share its append
// time. Errors are those of [Reader.Read].
//
// Archived records come before those in the log only, so ask here first.
func (r *Reader) FindTime(ctx context.Context, t meta.Micros) (at meta.Offset, found bool, err error) {
	r.lent = nil
	gone := ""
	for {
		m := r.m.Load()
		at, found, lost, err := r.findTime(ctx, m, t)
		if lost == nil {
			return at, found, err
		}
		if err := r.refresh(ctx, m, lost, &gone); err != nil {
			return 0, false, err
		}
	}
}

func (r *Reader) findTime(ctx context.Context, m *Manifest, t meta.Micros) (at meta.Offset, found bool, lost *missingError, err error) {
	ref, err := r.s.find(ctx, m, func(e ends) bool { return e.time >= t && m.live(e.offset) })
	if err == nil && (ref == nil || ref.FirstTime >= t) { // The packed records just before it may be late enough too.
		end := m.NextOffset
		if ref != nil {
			end = ref.FirstOffset
		}
		at, found, err = r.findPackedTime(ctx, m, t, end)
	}
	if err != nil || found || ref == nil {
		return at, found, lostObject(err, nil), err
	}
	if ref.FirstTime >= t {
		return max(ref.FirstOffset, m.StartOffset), true, nil, nil
	}
	x, err := r.index(ctx, ref)
	if err != nil {
		return 0, false, lostObject(err, ref), err
	}
	if x.Compaction != nil && x.ByTime(t) == len(x.Blocks) {
		return ref.NextOffset, true, nil, nil // The records from that time on were removed.
	}
	k := &x.Blocks[min(x.ByTime(t), len(x.Blocks)-1)]
	data, err := r.block(ctx, ref, k)
	if err != nil {
		return 0, false, lostObject(err, ref), err
	}
	for e, err := range segment.Entries(data) {
		if err != nil {
			return 0, false, nil, r.s.client.name(err, ref, k.At, int64(k.Len), k.FirstOffset, k.NextOffset)
		}
		if e.Time >= t {
			return max(e.Offset, m.StartOffset), true, nil, nil
		}
	}
	err = meta.Errorf(meta.ErrCorrupt, "its index says that the block reaches append time %d", k.LastTime)
	return 0, false, nil, r.s.client.name(err, ref, k.At, int64(k.Len), k.FirstOffset, k.NextOffset)
}
