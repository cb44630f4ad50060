package archive

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering/pack"
)

const (
	// packBytes is the size at which a pack is uploaded without waiting for more slices.
	packBytes = 16 << 20
	// packInterval is the least time between two packs that are smaller.
	packInterval = 100 * time.Millisecond
	// A pack for which no client waits stays open for the slices of admitted rounds: for packLinger
	// after its newest slice, and at most for maxPackLinger after its first.
	packLinger, maxPackLinger = 250 * time.Millisecond, 5 * time.Second
	// sliceMemory bounds the slices that are being made or uploaded.
	sliceMemory = 4 * packBytes
	// markShare is the fraction of the smallest log that a broker's unconfirmed slice marks may
	// take. A follower declares its log full while a quarter is free, so the marks of all its
	// leaders leave space for their confirmations.
	markShare = 64
)

// packer collects the slices of all shards into packs and uploads those. It also admits the rounds
// that make slices, which bounds their memory and the log space of their unconfirmed marks.
type packer struct {
	a    *Archiver
	wake chan struct{}

	mu        sync.Mutex
	charges   map[*Tracker]charge
	total     charge
	expected  int // admitted rounds that may still add a slice, and passes of the scheduler
	open      openPack
	flushedAt moment

	failingSince, failedAt moment // the first and the last failure since the last success; 0 if none
	succeededAt            moment
}

// charge is what an admitted round may use, in bytes.
type charge struct {
	memory, mark int64
	expected     bool
}

// openPack is a pack that still takes slices.
type openPack struct {
	members     []*packMember
	bytes       int64
	first, last moment // when slices were added
	awaited     bool
}

// packMember is a slice on its way to the bucket.
type packMember struct {
	t       *Tracker
	slice   *pack.Slice // The packer takes it over, and gives its records' memory to the pool.
	awaited bool        // a client waits for it
	parked  bool        // its round has no task of its own meanwhile
	done    func(error) // It is called once, and must not block.
}

// packError is the failure of a pack's upload, which all its shards share.
type packError struct{ err error }

func (e *packError) Error() string { return fmt.Sprintf("uploading a pack: %v", e.err) }
func (e *packError) Unwrap() error { return e.err }

func (p *packer) init(a *Archiver) { p.a, p.wake = a, make(chan struct{}, 1) }

// admit charges a shard for a round, unless that would exceed a bound. A mark that is already in the
// log is never refused for its size. A quarter of each bound is kept for rounds that a client waits
// for, and a single round may exceed the bounds.
func (p *packer) admit(t *Tracker, want charge, marked, awaited bool) bool {
	memory, marks := int64(sliceMemory), p.a.gate.capacity.Load()/markShare
	if !awaited {
		memory, marks = memory*3/4, marks*3/4
	}
	exceeds := func(used, more, bound int64) bool { return used > 0 && more > 0 && used+more > bound }
	p.mu.Lock()
	defer p.mu.Unlock()
	had := p.charges[t]
	if exceeds(p.total.memory, want.memory, memory) || !marked && exceeds(p.total.mark-had.mark, want.mark, marks) {
		return false
	}
	want.expected = true
	p.chargeLocked(t, want)
	return true
}

// release ends a shard's charge, except that for its mark if keepMark is set.
func (p *packer) release(t *Tracker, keepMark bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var left charge
	if keepMark {
		left.mark = p.charges[t].mark
	}
	p.chargeLocked(t, left)
}

func (p *packer) chargeLocked(t *Tracker, c charge) {
	had := p.charges[t]
	p.total.memory += c.memory - had.memory
	p.total.mark += c.mark - had.mark
	if c.expected && !had.expected {
		p.expectLocked(1)
	} else if had.expected && !c.expected {
		p.expectLocked(-1)
	}
	if c != (charge{}) {
		if p.charges == nil {
			p.charges = map[*Tracker]charge{}
		}
		p.charges[t] = c
	} else if delete(p.charges, t); len(p.charges) == 0 {
		p.charges = nil // A map keeps the memory of its largest size.
	}
}

func (p *packer) expectLocked(n int) {
	if p.expected += n; p.expected == 0 && len(p.open.members) > 0 {
		job.Notify(p.wake)
	}
}

// hold counts as an admitted round until the returned function is called.
func (p *packer) hold() (release func()) {
	expect := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.expectLocked(n)
	}
	expect(1)
	return func() { expect(-1) }
}

// unusable reports whether packs have been failing for long, and no outage that has just ended
// explains that. Tails that are not admitted then try their own segments, which need no mark first.
func (p *packer) unusable() bool {
	p.mu.Lock()
	since, last := p.failingSince, p.failedAt
	p.mu.Unlock()
	return since != 0 && since.age(p.a.clock.now()) >= overdueEvery && !p.a.gate.recovering(last)
}

// healthy reports whether the last upload was recent and succeeded.
func (p *packer) healthy() bool {
	now := p.a.clock.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failingSince == 0 && p.succeededAt != 0 && p.succeededAt.age(now) < overdueEvery
}

// add puts a slice into the open pack.
func (p *packer) add(m *packMember) {
	now := p.a.clock.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	o := &p.open
	if len(o.members) == 0 || m.awaited && !o.awaited {
		job.Notify(p.wake)
	}
	if len(o.members) == 0 {
		o.first = now
	}
	o.members, o.last, o.awaited = append(o.members, m), now, o.awaited || m.awaited
	if o.bytes += m.slice.Size(); o.bytes >= packBytes {
		p.flushLocked(now)
	}
	c := p.charges[m.t]
	c.expected = false
	p.chargeLocked(m.t, c)
}

// dueAt returns when a pack should be uploaded, given when the previous one was and whether more
// slices are expected.
func (o *openPack) dueAt(previous moment, more bool) moment {
	at := o.first
	if more && !o.awaited {
		at = min(o.last+moment(packLinger), o.first+moment(maxPackLinger))
	}
	if previous == 0 {
		return at
	}
	return max(at, previous+moment(packInterval))
}

// run uploads the open pack whenever it is due.
func (p *packer) run(ctx context.Context) error {
	var wait time.Duration
	return job.Periodic{
		Name: job.ArchiveSchedule, Wake: p.wake, Next: func() time.Duration { return wait },
		Pass: func(context.Context) error {
			wait = p.flushIfDue()
			return nil
		},
	}.Run(ctx)
}

// flushIfDue returns how long the open pack still has to wait, or 0 if there is none left.
func (p *packer) flushIfDue() time.Duration {
	now := p.a.clock.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.open.members) == 0 {
		return 0
	}
	if p.a.pool.waiting(lanePack) { // A slow bucket gets fewer and larger packs.
		return packInterval
	}
	wait := now.age(p.open.dueAt(p.flushedAt, p.expected > 0))
	if wait <= 0 {
		p.flushLocked(now)
	}
	return max(wait, 0)
}

func (p *packer) flushLocked(now moment) {
	u := &packUpload{p: p, members: p.open.members}
	p.open, p.flushedAt = openPack{}, now
	u.task = p.a.newTask(lanePack, u.run)
	u.task.overdue = u.overdue
	p.a.pool.submit(u.task)
}

// noteOutcome records whether an upload succeeded, and reports whether the one before had failed.
func (p *packer) noteOutcome(ok bool) (wasFailing bool) {
	now := p.a.clock.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	wasFailing = p.failingSince != 0
	switch {
	case ok:
		p.failingSince, p.failedAt, p.succeededAt = 0, 0, now
	case wasFailing:
		p.failedAt = now
	default:
		p.failingSince, p.failedAt = now, now
	}
	return wasFailing
}

// packUpload is the upload of one pack.
type packUpload struct {
	p       *packer
	task    *uploadTask
	members []*packMember
}

func (u *packUpload) run(ctx context.Context) {
	a := u.p.a
	content := make([]*pack.Slice, 0, len(u.members))
	for _, m := range u.members {
		if m.parked {
			m.t.continueIn(u.task)
		}
		if s := m.t.snapshot(); !s.has(flagEnded) { // The stream may have been deleted.
			content = append(content, m.slice)
		}
	}
	var err error
	if len(content) > 0 {
		err = u.put(ctx, content)
	}
	if err != nil {
		u.p.noteOutcome(false)
		if a.opts.Group.Context().Err() == nil {
			a.metrics.failures.Inc()
			a.opts.Logger.Warn("uploading a pack failed; the data stays in the log", "shards", len(content), "error", err)
		}
		err = &packError{err}
	}
	for _, m := range u.members {
		a.opts.Buffers.Put(m.slice.Records)
		m.slice = nil
		m.done(err)
	}
}

func (u *packUpload) put(ctx context.Context, content []*pack.Slice) error {
	a := u.p.a
	if err := a.checkClaim(ctx); err != nil {
		return err
	}
	if err := a.opts.Store.PackIndex().Prepare(ctx); err != nil {
		return err
	}
	if _, err := a.opts.Store.PackIndex().UploadPack(ctx, content); err != nil {
		return err
	}
	u.p.noteOutcome(true)
	a.gate.bucketAccepted()
	if a.opts.Uploaded != nil {
		a.opts.Uploaded()
	}
	a.metrics.packs.Inc()
	a.metrics.slices.Add(float64(len(content)))
	for _, s := range content {
		a.metrics.packBytes.Add(float64(s.BodyLen()))
	}
	return nil
}

// overdue counts an upload that hangs as a failure of each of its shards. The upload goes on.
func (u *packUpload) overdue(idle time.Duration) {
	a := u.p.a
	a.metrics.failures.Inc()
	if !u.p.noteOutcome(false) {
		a.opts.Logger.Warn("uploading a pack makes no progress; the data stays in the log", "shards", len(u.members), "for", idle.Round(time.Second))
	}
	for _, m := range u.members {
		m.t.roundOverdue(u.task, idle)
	}
}
