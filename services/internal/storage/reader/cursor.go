package reader

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// Ends are a shard's first and next offset.
type Ends struct {
	Start, Tail meta.Offset
	LastTime    meta.Micros // append time of the last batch or command; 0 if there is none
	Lineage     meta.Lineage
	// Open is set if Tail is only the end of the archive, so that the shard may have more records.
	Open bool
	// Closed is set if the shard takes no more records, so that Tail is final.
	Closed bool
	// Unstable counts the offsets from the first open record to the tail. Hidden counts those at the tail
	// that hold only open or aborted records.
	Unstable, Hidden meta.Offset
}

// Page is a run of committed batches of one shard. The records below Next that it lacks are aborted
// or purged, or compaction has removed them.
type Page struct {
	// Entries are whole batches, as stored. They are shared and must not be changed. The first
	// one may begin below the requested offset.
	Entries []entry.Entry
	Next    meta.Offset // the offset at which to continue
	Ends                // the shard's committed ends
	Cold    bool        // the page came from the archive

	Aborted []tiering.OffsetRange // the aborted batches and the purged copies that were left out, in order

	filtered uint64 // the version of the purges whose copies were left out
}

// readAttempts bounds how often a read tries the sources, because an entry can move from one
// source to the next between two of its steps.
const readAttempts = 3

// Cursor reads one shard for one client. It holds no goroutine and no file, but it must be
// closed. Only [Cursor.Ends] may be called concurrently with other methods.
type Cursor struct {
	service *Service
	id      meta.ShardID

	attached atomic.Bool // set once, after shard and log are
	shard    Shard
	log      logReader
	follower *following // nil unless shard is a follower

	// archive is never nil while the cursor is detached. An attached cursor has one only while
	// it reads archived records, because it keeps their objects from being deleted.
	archive atomic.Pointer[tiering.Reader]
	view    atomic.Pointer[view] // the shard as a detached cursor saw it last
	start   meta.Offset          // see [Cursor.RaiseStart]

	filter purgeFilter

	uncommitted  bool // see [Passive.ShowUncommitted]
	mayHibernate bool // see [Cursor.AllowHibernation]
}

// Detached reports whether the cursor reads the archive without the leader.
func (c *Cursor) Detached() bool { return !c.attached.Load() }

// RaiseStart tells a new detached cursor of a trim that its manifest may lack.
func (c *Cursor) RaiseStart(start meta.Offset) { c.start = start }

// AllowHibernation makes the reads of a new cursor not count as a use of the shard.
func (c *Cursor) AllowHibernation() { c.mayHibernate = true }

func (c *Cursor) stateForRead() State {
	if c.mayHibernate {
		return c.shard.State()
	}
	return c.shard.Use()
}

// attach connects the cursor to the leader's replica, unless it is attached already.
func (c *Cursor) attach(ctx context.Context) error {
	if c.attached.Load() {
		return nil
	}
	shard, err := c.service.opts.Host.Lead(ctx, c.id)
	if err == nil {
		c.attachTo(shard)
	}
	return err
}

func (c *Cursor) attachTo(shard Shard) {
	c.shard = shard
	c.log.init(c.service.opts.Log, c.service.opts.Buffers)
	c.attached.Store(true)
	c.closeArchive()
}

// Read returns the batches from an offset on: at least one if there is one, and then up to
// about maxBytes. From the stable offset on the page is empty. It may also be empty if the offset lies in a gap,
// and Next is then above the offset.
//
// The error is a [meta.OffsetOutOfRange] for an offset outside the shard, a [meta.NotLeader] or
// [meta.NoQuorum] if the archive ends and this broker cannot lead, a [meta.ErrDeleted] once the
// stream is deleted, and a [meta.ErrCorrupt] that names the object or file that fails verification.
func (c *Cursor) Read(ctx context.Context, from meta.Offset, maxBytes int) (Page, error) {
	return c.read(ctx, from, maxBytes, false)
}

// ReadRun is [Cursor.Read], but the entries begin at the offset and have no gap between them.
func (c *Cursor) ReadRun(ctx context.Context, from meta.Offset, maxBytes int) (Page, error) {
	return c.read(ctx, from, maxBytes, true)
}

func readArchive(ctx context.Context, archive *tiering.Reader, from meta.Offset, maxBytes int, run bool) (tiering.Page, error) {
	if run {
		return archive.ReadRun(ctx, from, maxBytes)
	}
	return archive.Read(ctx, from, maxBytes)
}

func (c *Cursor) read(ctx context.Context, from meta.Offset, maxBytes int, run bool) (Page, error) {
	if err := c.filter.load(ctx, c.service, c.id); err != nil {
		return Page{}, err
	}
	p, err := c.readStored(ctx, from, maxBytes, run)
	if err != nil {
		return p, err
	}
	if err := c.filter.load(ctx, c.service, c.id); err != nil { // The read may have taken longer than a lease.
		return Page{}, err
	}
	err = c.filter.apply(&c.service.codec, &p, from, run)
	return p, err
}

// readStored is read without the filter for purged copies.
func (c *Cursor) readStored(ctx context.Context, from meta.Offset, maxBytes int, run bool) (Page, error) {
	if !c.attached.Load() {
		p, done, err := c.readDetached(ctx, from, maxBytes, run)
		if err != nil || done {
			return p, err
		}
		if err := c.attach(ctx); err != nil {
			return p, err
		}
	}
	if c.follower != nil && from > c.shard.State().Tail { // The client may have read that far on another replica.
		c.follower.compared = time.Time{}
	}
	if err := c.checkFollower(ctx); err != nil {
		return Page{}, err
	}
	c.log.buffers.Forgive() // The caller keeps a page that it has not released.
	for range readAttempts {
		st := c.stateForRead()
		p := Page{Next: from, Ends: st.Ends}
		switch {
		case st.Err != nil:
			return p, st.Err
		case from < st.Start || from > st.Tail:
			return p, &meta.OffsetOutOfRange{Asked: from, Start: st.Start, End: st.Tail}
		case from == st.Tail, from >= st.Stable() && !c.uncommitted:
			return p, nil
		}
		if err := c.fetch(ctx, &st, &p, maxBytes, run); err != nil {
			return p, err
		}
		if p.Next > from {
			var err error
			if !c.uncommitted {
				err = p.hide(from, st.Stable(), st.Transactions, run, c.service.Chunks(ctx, c.id))
			}
			c.service.count(&p)
			return p, err
		}
	}
	return Page{}, meta.Errorf(meta.ErrCorrupt, "shard %s: offset %d is below the tail but neither in the log nor in the bucket; `varve shard describe` shows what each holds", c.id, from)
}

// fetch fills an empty page from the first source that has its offset: the log, the memory or the
// archive. It leaves the page as it is if none has.
func (c *Cursor) fetch(ctx context.Context, st *State, page *Page, maxBytes int, run bool) error {
	from := page.Next
	entries, err := c.readLog(st, from, maxBytes)
	if err != nil {
		if entries, err = c.avoidDamage(st, from, err); err != nil {
			return err
		}
	}
	if len(entries) == 0 {
		entries = c.shard.Unwritten(from, st.Commit)
	}
	if len(entries) > 0 {
		c.closeArchive()
		page.Entries, page.Next = entries, NextOffset(entries[len(entries)-1])
		return nil
	}

	var p tiering.Page
	archive, err := c.openArchive(ctx)
	if archive != nil {
		p, err = readArchive(ctx, archive, from, maxBytes, run)
	}
	if err == nil && p.Next > from {
		page.Entries, page.Next, page.Cold = p.Entries, p.Next, true
		return nil
	}
	err = c.shard.ExplainArchiveError(ctx, from, err)
	if outside, ok := errors.AsType[*meta.OffsetOutOfRange](err); ok {
		if from >= outside.Start {
			return nil
		}
		// A replica that lags may not have heard of the trim yet.
		if outside.Start > st.Tail {
			return meta.Errorf(meta.ErrUnavailable, "shard %s: this broker's replica is behind the archive: try again", c.id)
		}
		return &meta.OffsetOutOfRange{Asked: from, Start: outside.Start, End: st.Tail}
	}
	return err
}

// avoidDamage handles a failed read of the log. The log cannot tell whether an offset lies in
// corrupt entries or in the batch just before them, so it tries that batch. It returns no
// entries and no error if the archive has the offset.
func (c *Cursor) avoidDamage(st *State, from meta.Offset, cause error) ([]entry.Entry, error) {
	damage, ok := errors.AsType[*wal.Damage](cause)
	if !ok {
		return nil, cause
	}
	if entries, err := c.log.batches(st, damage.First-1, from, 1); err == nil && len(entries) > 0 {
		return entries, nil
	}
	if now := c.shard.State(); from < now.Archived && !now.PendingMarks {
		return nil, nil
	}
	return nil, c.shard.ExplainLogError(st.Number, cause)
}

// readDetached reads the archive without a leader. It is not done if only the leader knows
// what follows the offset.
func (c *Cursor) readDetached(ctx context.Context, from meta.Offset, maxBytes int, run bool) (p Page, done bool, err error) {
	v, err := c.service.view(ctx, c.id)
	if err != nil || v.manifest == nil { // The shard began again without an archive, or has no other replica now.
		return p, false, err
	}
	archive := c.archive.Load()
	if v != c.view.Swap(v) {
		archive.Update(v.manifest)
	}
	if ends := c.archiveEnds(archive); from < c.start {
		return Page{Ends: ends}, true, &meta.OffsetOutOfRange{Asked: from, Start: ends.Start, End: ends.Tail}
	}
	stable := v.transactions.Stable(v.manifest.NextOffset)
	if stable < v.manifest.NextOffset && from >= stable {
		return p, false, nil
	}
	got, err := readArchive(ctx, archive, from, maxBytes, run)
	p = Page{Entries: got.Entries, Next: got.Next, Ends: c.archiveEnds(archive), Cold: true}
	switch {
	case err != nil:
		return p, true, c.service.opts.Host.ExplainArchiveError(ctx, c.id, from, err)
	case p.Next > from && from >= stable: // The reader has a later manifest than the view.
		return Page{}, false, nil
	case p.Next > from:
		err = p.hide(from, stable, v.transactions, run, c.service.Chunks(ctx, c.id))
		c.service.count(&p)
		return p, true, err
	}
	p.Open = from != p.Tail || !c.stillHibernating(ctx)
	return p, !p.Open, nil
}

// openArchive returns an attached cursor's reader of the archive, on the replica's current
// manifest. It is nil if nothing is archived.
func (c *Cursor) openArchive(ctx context.Context) (*tiering.Reader, error) {
	m, err := c.shard.Manifest(ctx)
	if err != nil || m == nil {
		return nil, err
	}
	archive := c.archive.Load()
	switch {
	case archive == nil:
		archive = c.service.opts.Store.NewReader(m, c.shard.RefreshManifest)
		c.archive.Store(archive)
	case archive.Manifest() != m:
		archive.Update(m)
	}
	return archive, nil
}

func (c *Cursor) closeArchive() {
	if archive := c.archive.Load(); archive != nil {
		archive.Close()
		if c.attached.Load() {
			c.archive.Store(nil)
		}
	}
}

// FindLast returns the offset from which the shard has its last n records, without counting the
// offsets that compaction or a purge has removed. The offset is never below the shard's start.
func (c *Cursor) FindLast(ctx context.Context, n uint64) (meta.Offset, error) {
	if err := c.attach(ctx); err != nil {
		return 0, err
	}
	if err := c.filter.load(ctx, c.service, c.id); err != nil {
		return 0, err
	}
	st := c.shard.State()
	if st.Err == nil && c.filter.version() != 0 {
		return c.findLastCopies(ctx, n, st.Ends)
	}
	at := st.Tail - meta.Offset(min(n, uint64(st.Tail-st.Start)))
	if st.Err != nil || at >= st.Archived || c.filter.purges != nil { // A feed has gaps only while their purges are recorded.
		return at, st.Err
	}
	archive, err := c.openArchive(ctx) // It keeps the segments from being deleted.
	if archive == nil {
		return at, err
	}
	m := archive.Manifest()
	at, err = c.service.opts.Store.FindLast(ctx, m, max(st.Tail, m.NextOffset), n)
	return max(at, st.Start), err
}

// Wait blocks until the shard's stable offset or start is above an offset, the broker stops taking
// requests, or ctx ends. In each case it returns nil, and the caller reads again. It wakes a
// hibernating shard. An error says that the shard is deleted or that another broker leads it.
func (c *Cursor) Wait(ctx context.Context, above meta.Offset) error {
	return c.wait(ctx, above, false)
}

// WaitOrClosed is [Cursor.Wait] that also returns when the shard is closed.
func (c *Cursor) WaitOrClosed(ctx context.Context, above meta.Offset) error {
	return c.wait(ctx, above, true)
}

func (c *Cursor) wait(ctx context.Context, above meta.Offset, orClosed bool) error {
	if err := c.attach(ctx); err != nil {
		return err
	}
	if c.follower != nil {
		return c.waitOnFollower(ctx, above, orClosed)
	}
	// A replica that has stopped leading may be cut off, and would never see the next record.
	if err := c.shard.Lead(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	return c.shard.Wait(ctx, above, orClosed)
}

// Ends returns the shard's ends as this cursor can see them now.
func (c *Cursor) Ends() (Ends, error) {
	archive := c.archive.Load() // It is loaded first, because a concurrent attach clears it.
	if !c.attached.Load() {
		return c.archiveEnds(archive), nil
	}
	st := c.shard.State()
	return st.Ends, st.Err
}

func (c *Cursor) archiveEnds(archive *tiering.Reader) Ends {
	m, v := archive.Manifest(), c.view.Load()
	closed := v.closed && m.NextOffset == v.manifest.NextOffset
	return Ends{Start: max(m.StartOffset, c.start), Tail: max(m.NextOffset, c.start), Lineage: v.lineage, Open: !closed, Closed: closed}
}

// Confirmed is [Cursor.Ends], confirmed by a majority of the replicas. Call it before refusing
// an offset beyond the tail or a lineage: a deposed leader or a cached manifest may be out of date.
func (c *Cursor) Confirmed(ctx context.Context) (Ends, error) {
	if err := c.service.opts.Host.ConfirmLeader(ctx, c.id); err != nil {
		return Ends{}, err
	}
	if err := c.attach(ctx); err != nil {
		return Ends{}, err
	}
	return c.Ends()
}

// Near reports whether the last page came from the log and ended at an offset, so that a read
// from there waits for no more than the disk.
func (c *Cursor) Near(from meta.Offset) bool { return c.log.continues(from) }

// Archived reports whether a read at an offset may have to wait for the bucket.
func (c *Cursor) Archived(from meta.Offset) bool {
	if c.Detached() {
		return true
	}
	st := c.shard.State()
	if c.Near(from) || from >= st.Archived {
		return false
	}
	_, local, _ := c.service.opts.Log.FindOffset(st.Number, from) // The read reports a failure.
	return !local
}

// Peek returns the size of the batches that begin an entry of the log's index at an offset, or 0 if none does.
// It does no I/O.
func (c *Cursor) Peek(from meta.Offset) (bytes int) {
	if !c.Detached() {
		_, bytes = c.log.log.Peek(c.shard.State().Number, from)
	}
	return bytes
}

// Asleep reports whether the cursor is detached and last saw the shard hibernating, so that the
// archive had all of its records.
func (c *Cursor) Asleep() bool { return !c.attached.Load() && c.view.Load().hibernating }

// Release says that the last page is no longer used, so that its memory can be reused. A page
// that is not released stays valid.
func (c *Cursor) Release() {
	c.log.buffers.Return()
	if archive := c.archive.Load(); archive != nil {
		archive.Release()
	}
}

// Close ends the cursor. Its pages stay valid.
func (c *Cursor) Close() { c.closeArchive() }
