package reader

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
)

const (
	// summaryTTL is how long facts that cannot become wrong are cached.
	summaryTTL = time.Hour
	// maxStarts bounds the cached start offsets of hibernating shards.
	maxStarts = 100_000
)

// shardBase names the unchanging content of a hibernating shard.
type shardBase struct {
	id   meta.ShardID
	base catalog.Base
}

// Head is the position of a shard.
type Head struct {
	Lineage meta.Lineage
	Epoch   meta.Epoch

	Start      meta.Offset
	StartKnown bool        // The start of a hibernating shard is in the bucket; see [Passive.Start].
	Tail       meta.Offset // The offset after the last committed record.
	Next       meta.Offset // The offset after the last record, committed or not.
	Unstable   meta.Offset // See [Ends].
}

// LeaderEpoch returns the shard's leader epoch.
func (h Head) LeaderEpoch() meta.LeaderEpoch { return meta.LeaderEpochOf(h.Lineage, h.Epoch) }

// Freshness says how far a [Head] can be trusted.
type Freshness uint8

// The degrees of freshness.
const (
	Unknown Freshness = iota // The head is not valid. Call [Passive.Locate].
	Aged                     // The shard hibernated some seconds ago. Another broker may have woken it.
	Current
)

// Passive reads a shard that this broker leads or that hibernates. It holds no goroutine, but it
// must be closed. Only [Passive.Changes] may be called concurrently with other methods.
type Passive struct {
	service *Service
	id      meta.ShardID

	watcher *watcher // Nil if the reader reports no changes.
	changes atomic.Uint64
	ask     AskLeader // See [Passive.AllowFollower].

	uncommitted bool
	filter      purgeFilter

	// After a successful Locate, exactly one of these two is set.
	leader *Cursor
	asleep *hibernation
}

// hibernation is a shard without replicas, as its row described it.
type hibernation struct {
	shardBase
	head    Head
	read    time.Time // The time at which the row was read,
	changes uint64    // and the value of Passive.changes before that.
	archive *tiering.Reader

	transactions *participant.State // It is set with archive.
}

// Passive returns a reader that has not located its shard yet. Unless changed is nil, the reader
// sends on it, without blocking, whenever [Passive.Changes] grows.
func (s *Service) Passive(id meta.ShardID, changed chan<- struct{}) *Passive {
	p := &Passive{service: s, id: id}
	if changed != nil {
		p.watcher = &watcher{id, func() {
			p.changes.Add(1)
			job.Notify(changed)
		}}
		s.watchers.add(p.watcher)
	}
	return p
}

// ShowUncommitted chooses whether reads include open and aborted records. By default they do not.
func (p *Passive) ShowUncommitted(show bool) { p.uncommitted = show }

// ID returns the shard's id.
func (p *Passive) ID() meta.ShardID { return p.id }

// Changes counts the events on this broker that may have changed the shard's head.
func (p *Passive) Changes() uint64 { return p.changes.Load() }

// Locate returns a head that covers everything that was committed before the call. It needs the
// catalog or a majority of the replicas, but not the bucket. The error is a [meta.NotLeader] if
// another broker leads the shard.
func (p *Passive) Locate(ctx context.Context) (Head, error) {
	head, err := p.locate(ctx)
	if err == nil {
		err = p.filter.load(ctx, p.service, p.id)
	}
	if err != nil {
		p.detach()
		return head, err
	}
	if p.leader != nil {
		p.leader.filter = p.filter
	}
	return head, nil
}

func (p *Passive) locate(ctx context.Context) (Head, error) {
	if p.locateFollower(ctx) {
		st := p.leader.shard.State()
		return headOf(&st), st.Err
	}
	opts := &p.service.opts
	if replica := opts.Host.Replica(p.id); replica == nil || !replica.Serving() {
		changes := p.changes.Load()
		row, err := opts.Catalog.Shard(ctx, p.id)
		if err != nil {
			return Head{}, err
		}
		if row.State == catalog.ShardHibernating || row.State == catalog.ShardCreated {
			p.noteAsleep(row, changes)
			return p.asleep.head, nil
		}
	}
	if err := opts.Host.ConfirmPassively(ctx, p.id); err != nil {
		return Head{}, err
	}
	p.detach()
	replica := opts.Host.Replica(p.id)
	if replica == nil || !replica.Serving() {
		return Head{}, p.errMoved()
	}
	p.leader = &Cursor{service: p.service, id: p.id}
	p.leader.attachTo(replica)
	st := replica.State()
	return headOf(&st), st.Err
}

func (p *Passive) errMoved() error {
	return meta.Errorf(meta.ErrUnavailable, "shard %s has just been woken, moved or hibernated: try again", p.id)
}

func headOf(st *State) Head {
	return Head{Lineage: st.Lineage, Epoch: st.Epoch, Start: st.Start, StartKnown: true, Tail: st.Tail, Next: st.Next, Unstable: st.Unstable}
}

// noteAsleep records a row that has no replicas.
func (p *Passive) noteAsleep(row catalog.ShardRow, changes uint64) {
	key := shardBase{p.id, row.Base}
	if p.asleep == nil || p.asleep.shardBase != key {
		p.detach()
		p.asleep = &hibernation{shardBase: key}
		p.asleep.head.Start, p.asleep.head.StartKnown = p.service.starts.Get(key)
	}
	h := p.asleep
	h.read, h.changes = time.Now(), changes
	h.head.Lineage, h.head.Epoch, h.head.Tail, h.head.Next = row.Lineage, row.Epoch, row.Base.Next, row.Base.Next
	h.head.StartKnown = h.head.StartKnown || row.Base.Next == 0
}

// Head returns the shard's head as far as this broker knows it without I/O. It counts as a use of
// the shard, which postpones its hibernation.
func (p *Passive) Head() (Head, Freshness) {
	switch h := p.asleep; {
	case !p.filter.confirmed():
	case p.leader != nil:
		if st := p.leader.shard.Use(); st.Err == nil && (p.leader.shard.Serving() || p.leader.followerCurrent()) {
			return headOf(&st), Current
		}
	case h == nil || h.changes != p.changes.Load():
	case time.Since(h.read) >= ViewTTL:
		return h.head, Aged
	default:
		return h.head, Current
	}
	return Head{}, Unknown
}

// Start returns the start offset of a located shard. If the shard hibernates, the first call on
// this broker reads its manifest.
func (p *Passive) Start(ctx context.Context) (meta.Offset, error) {
	if p.leader != nil {
		st := p.leader.shard.State()
		return st.Start, st.Err
	}
	if !p.asleep.head.StartKnown {
		if _, err := p.openArchive(ctx); err != nil {
			return 0, err
		}
	}
	return p.asleep.head.Start, nil
}

// ReadLocal is [Cursor.Read] on a located shard, for an offset that is at most the tail. It waits
// only for the disk. If the page ends at an offset that has more to read, call [Passive.Read].
func (p *Passive) ReadLocal(from meta.Offset, maxBytes int) Page {
	page := Page{Next: from}
	c := p.leader
	if c == nil {
		return page
	}
	st := c.shard.State()
	if page.Ends = st.Ends; st.Err != nil || from < st.Start || from >= st.Tail || from >= st.Stable() && !p.uncommitted {
		return page
	}
	c.log.buffers.Forgive()
	entries, err := c.log.read(&st, from, maxBytes)
	if err == nil && len(entries) == 0 {
		entries = c.shard.Unwritten(from, st.Commit)
	}
	if err == nil && len(entries) > 0 {
		c.closeArchive()
		page.Entries, page.Next = entries, NextOffset(entries[len(entries)-1])
		if !p.uncommitted && page.hide(from, st.Stable(), st.Transactions, false, p.service.cachedChunks(p.id)) != nil {
			c.Release()
		}
		p.service.count(&page)
		if p.HideNewlyPurged(&page, from) != nil { // Read reports the error.
			c.Release()
		}
	}
	return page
}

// PeekLocal estimates the least that [Passive.ReadLocal] would read from the disk at an offset. It
// does no I/O, and returns 0 if it does not know.
func (p *Passive) PeekLocal(from meta.Offset) (bytes int) {
	if c := p.leader; c != nil {
		_, bytes = c.log.log.Peek(c.shard.State().Number, from)
	}
	return bytes
}

// Read is [Cursor.Read] on a located shard, for an offset below the tail. The page always ends
// above the offset.
func (p *Passive) Read(ctx context.Context, from meta.Offset, maxBytes int) (page Page, err error) {
	if p.leader != nil {
		p.leader.uncommitted = p.uncommitted
		page, err = p.leader.Read(ctx, from, maxBytes)
	} else {
		page, err = p.readAsleep(ctx, from, maxBytes)
	}
	if err == nil && page.Next <= from && page.Unstable > 0 {
		err = participant.ErrPending
	} else if err == nil && page.Next <= from {
		err = meta.Errorf(meta.ErrCorrupt, "shard %s: offset %d is below the tail but not in the bucket; `varve shard describe` shows what the bucket holds", p.id, from)
	}
	if err != nil {
		p.CloseArchive()
	}
	return page, err
}

func (p *Passive) readAsleep(ctx context.Context, from meta.Offset, maxBytes int) (Page, error) {
	archive, err := p.openArchive(ctx)
	if err != nil {
		return Page{}, err
	}
	head, transactions := &p.asleep.head, p.asleep.transactions
	stable := transactions.Stable(head.Tail)
	if from >= stable && stable < head.Tail && !p.uncommitted { // A restore has left a transaction open, which a leader ends.
		_, err := p.service.opts.Host.Lead(ctx, p.id)
		return Page{}, cmp.Or(err, p.errMoved())
	}
	got, err := archive.Read(ctx, from, maxBytes)
	if err != nil {
		return Page{}, p.service.opts.Host.ExplainArchiveError(ctx, p.id, from, err)
	}
	page := Page{Entries: got.Entries, Next: got.Next, Ends: Ends{Start: head.Start, Tail: head.Tail, Lineage: head.Lineage}, Cold: true}
	if !p.uncommitted {
		err = page.hide(from, stable, transactions, false, p.service.Chunks(ctx, p.id))
	}
	p.service.count(&page)
	if err == nil {
		err = p.filter.load(ctx, p.service, p.id)
	}
	if err == nil {
		err = p.HideNewlyPurged(&page, from)
	}
	return page, err
}

// Asleep reports whether the shard had no replicas when it was located.
func (p *Passive) Asleep() bool { return p.asleep != nil }

// openArchive returns a reader of the archive of a located shard. It is nil if this broker leads
// the shard and nothing is archived.
func (p *Passive) openArchive(ctx context.Context) (*tiering.Reader, error) {
	if p.leader != nil {
		return p.leader.openArchive(ctx)
	}
	h := p.asleep
	if h.archive == nil {
		m, err := p.loadBase(ctx)
		if err != nil {
			return nil, err
		}
		h.archive = p.service.opts.Store.NewReader(m, p.reloadBase)
		h.head.Start, h.head.StartKnown = m.StartOffset, true
		p.service.starts.Put(h.shardBase, m.StartOffset)
	}
	return h.archive, nil
}

// loadBase reads the manifest of the hibernating shard.
func (p *Passive) loadBase(ctx context.Context) (*tiering.Manifest, error) {
	base := p.asleep.base
	m, err := p.service.opts.Store.LoadManifest(ctx, p.id, tiering.ManifestID{Lineage: base.Lineage, Mark: base.Mark})
	if tiering.MayBeAbsent(err) {
		if moved := p.checkBase(ctx); moved != nil {
			return nil, moved
		}
		return nil, meta.Errorf(meta.ErrCorrupt, "shard %s hibernates, but its manifest cannot be found: %v", p.id, err)
	}
	if err == nil {
		p.asleep.transactions, err = p.service.opts.Host.Transactions(m)
	}
	if err != nil {
		return nil, err
	}
	slim := *m
	slim.State, slim.Row = nil, nil
	return &slim, nil
}

// reloadBase is called when an object of the hibernating shard is missing.
func (p *Passive) reloadBase(ctx context.Context) (*tiering.Manifest, error) {
	if err := p.checkBase(ctx); err != nil {
		return nil, err
	}
	return p.loadBase(ctx)
}

// checkBase fails if the shard has been woken or deleted since it was located.
func (p *Passive) checkBase(ctx context.Context) error {
	row, err := p.service.opts.Catalog.Shard(ctx, p.id)
	if err == nil && (row.State != catalog.ShardHibernating || row.Base != p.asleep.base) {
		return p.errMoved()
	}
	return err
}

// Release is [Cursor.Release].
func (p *Passive) Release() {
	if p.leader != nil {
		p.leader.Release()
	} else if p.asleep != nil && p.asleep.archive != nil {
		p.asleep.archive.Release()
	}
}

// HoldLocal keeps the page of the last [Passive.ReadLocal] valid until release is called, and no longer.
// It returns how much memory that keeps.
func (p *Passive) HoldLocal() (bytes int, release func()) { return p.leader.log.hold() }

// HoldCold is [tiering.Reader.Hold] for a page from the archive. It keeps nothing if that is closed.
func (p *Passive) HoldCold() (bytes int, release func()) {
	var archive *tiering.Reader
	if p.leader != nil {
		archive = p.leader.archive.Load()
	} else if p.asleep != nil {
		archive = p.asleep.archive
	}
	if archive == nil {
		return 0, func() {}
	}
	return archive.Hold()
}

// CloseArchive lets the objects that were read be deleted again. Call it when the reader has reached
// the tail. Its pages stay valid.
func (p *Passive) CloseArchive() {
	if p.leader != nil {
		p.leader.closeArchive()
	} else if h := p.asleep; h != nil && h.archive != nil {
		h.archive.Close()
		h.archive = nil
	}
}

// detach forgets where the shard is.
func (p *Passive) detach() {
	p.CloseArchive()
	p.leader, p.asleep = nil, nil
}

// Close ends the reader. Its pages stay valid.
func (p *Passive) Close() {
	p.detach()
	if p.watcher != nil {
		p.service.watchers.remove(p.watcher)
	}
}

// readRetained is Read for a search, which continues at the new start if the shard is trimmed
// meanwhile. The page is then empty.
func (p *Passive) readRetained(ctx context.Context, from meta.Offset, maxBytes int) (Page, error) {
	page, err := p.Read(ctx, from, maxBytes)
	if outside, ok := errors.AsType[*meta.OffsetOutOfRange](err); ok && from < outside.Start {
		return Page{Next: outside.Start}, nil
	}
	return page, err
}
