package wal

import (
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/frame"
)

const (
	// groupLimit bounds a group, but for a single frame that is larger.
	groupLimit = 4 << 20
	// keepGroup and keepOps are the most bytes, and the most frames of a batch, that an
	// idle writer keeps room for.
	keepGroup, keepOps = 64 << 10, 256
	// batchLimit bounds what is taken from the queue for one sync.
	batchLimit = groupLimit
	// aheadFrom is how much a sync must have to do for the next group to be made
	// meanwhile. Less is over before that pays.
	aheadFrom = 128 << 10
	// writeFrom is how many bytes the group that is made meanwhile needs to be written at
	// once, not only after the sync: a larger one leaves less for that time, but what comes
	// later needs a group of its own.
	writeFrom = 2 << 20
)

var errKilled = errors.New("log was killed")

// writer is the only goroutine that writes to the log. Its states:
//
//	        queue           batch laid out         synced
//	idle ----------> placing ----------> flushing ----------> applying --> idle
//	 |  20 ms, last group not vouched for                                   ^
//	 +--> vouching: a bare header, synced ------------------------------------+
//	 any failed write or sync --> poisoned, for good
//
// A batch is what was queued while the one before it was synced. Within it, each
// shard's writes are laid out next to each other. During a long sync the next group is
// laid out already and, once it is large, written: disk and processor both have work. That
// sync says nothing of it, nor does its own header vouch for what that sync is about.
type writer struct {
	l *Log

	file *logFile
	at   Position // where the next group starts
	end  Position // of the last group
	synced,
	content, // end of the last group that holds frames
	vouched Position // what the last header on disk vouches for
	dirtySince, lastSync time.Time

	building bool // a group
	start    Position
	group

	order  []*Write // the batch, as laid out, and what is laid out ahead of the next
	done   int      // how many of them were acknowledged
	placed int      // how many of them are laid out in full
	ops    []op     // laid out, not yet applied
	runs   []*shard // shards of the batch, in order of appearance

	written laidOut // as of the last group that was written

	hands   chan struct{} // holds one token: whoever put it in works on all of this
	syncing Position      // up to here, while the assistant may go on
	failed  error         // what it met
}

// laidOut is a point in what the writer has laid out.
type laidOut struct {
	end    Position // of the last group
	writes int      // of order, in full
	ops    int
}

// op is one thing to fold into the index once its bytes are where they belong.
type op struct {
	shard   *shard
	section *section // capture the shard here; else a frame
	placed  placed
	entry   *entry.Entry // of a frame that appends one
}

// run writes until the log is closed, killed or poisoned.
func (w *writer) run() {
	defer func() { <-w.hands }() // in them since Open
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		// What is laid out already is written first, so that the next sync is soon under way.
		laid := w.placed > w.done
		head, err := w.l.take(!laid)
		if err == nil && (laid || head != nil) {
			shared, from := head != nil && head.next != nil, w.end
			err = w.batch(head)
			if shared && w.end-from < aheadFrom {
				// Many callers with small writes were just answered. If they run first, more writes share the next sync.
				runtime.Gosched()
			}
		} else if err == nil {
			wait := w.due()
			timer.Reset(wait)
			select {
			case <-w.l.wake:
			case <-w.l.quit:
				return
			case <-timer.C:
				err = w.idle()
			}
		}
		if errors.Is(err, errKilled) {
			return
		}
		if err != nil {
			w.l.poison(err)
			w.fail(meta.Errorf(meta.ErrPoisoned, "the log failed and must be opened again; the outcome of this write is unknown: %w", w.l.Err()))
			return
		}
	}
}

// take takes the next batch from the queue, if there may be one.
func (l *Log) take(batch bool) (*Write, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.killed {
		return nil, errKilled
	}
	if l.err != nil {
		return nil, l.err
	}
	if !batch {
		return nil, nil
	}
	head, _ := l.queue.take(batchLimit)
	return head, nil
}

// due is how long an idle writer may sleep.
func (w *writer) due() time.Duration {
	switch {
	case w.end > w.synced:
		return max(0, time.Until(w.dirtySince.Add(w.l.opts.Interval)))
	case w.content > w.vouched:
		return max(0, time.Until(w.lastSync.Add(idleVouch)))
	}
	return time.Hour
}

// idle does what [writer.due] waited for.
func (w *writer) idle() error {
	if cap(w.own) > keepGroup {
		w.group = group{}
	}
	if cap(w.ops) > keepOps {
		w.ops, w.order, w.runs = nil, nil, nil
	}
	switch {
	case w.end > w.synced:
		if time.Since(w.dirtySince) >= w.l.opts.Interval {
			return w.flush(true)
		}
	case w.content > w.vouched && time.Since(w.lastSync) >= idleVouch:
		return w.vouch()
	}
	return nil
}

// vouch writes a bare header, so that the last group can be told from a torn one.
func (w *writer) vouch() error {
	if w.at+frame.Block > w.file.limit() {
		return w.roll() // the header that names the next file vouches as well
	}
	if err := w.openGroup(); err != nil {
		return err
	}
	return w.flush(true)
}

// batch lays out, writes, syncs and acknowledges a run of writes.
func (w *writer) batch(head *Write) error {
	sync := w.l.opts.Mode == Commit
	w.arrange(head)
	for _, wr := range w.order[w.done:] {
		sync = sync || wr.Sync
		if wr.turn && w.l.spent() {
			if err := w.roll(); err != nil {
				return err
			}
		}
		if wr.mark != nil {
			// The next group's place, or the start of a file that holds none yet.
			wr.mark.replay = max(Position(frame.Align(uint64(w.end))), w.file.first())
		}
	}
	if err := w.layOutRest(); err != nil {
		return err
	}
	if w.end > w.synced && time.Since(w.dirtySince) >= w.l.opts.Interval {
		sync = true
	}
	return w.flush(sync)
}

// layOutRest lays out what was arranged.
func (w *writer) layOutRest() error {
	for w.placed < len(w.order) {
		if err := w.layOut(w.order[w.placed]); err != nil {
			return err
		}
		w.placed++
	}
	return nil
}

// ahead makes the group that comes behind what is being synced: it lays out what is
// queued, as far as that fits, and writes it when it is large.
func (w *writer) ahead() error {
	l := w.l
	for w.end == w.syncing {
		room := groupLimit - frame.GroupSize
		if w.building {
			room = groupLimit - w.size
		}
		l.mu.Lock()
		if l.killed || l.err != nil {
			l.mu.Unlock()
			return nil
		}
		head, more := l.queue.takeSome(min(int64(room), int64(w.file.limit())-int64(w.next())-2*frame.Block))
		l.mu.Unlock()
		w.arrange(head)
		if err := w.layOutRest(); err != nil || !w.building || !more && w.size < w.l.opts.writeFrom {
			return err
		}
		if err := w.closeGroup(); err != nil {
			return err
		}
	}
	return nil
}

// flush writes the open group, syncs if asked, folds what was laid out into the
// index and acknowledges it.
func (w *writer) flush(sync bool) error {
	if err := w.closeGroup(); err != nil {
		return err
	}
	if w.l.opts.Twins.AckBeforeSync {
		if err := w.acknowledge(&w.written); err != nil {
			return err
		}
	}
	done := w.written
	if sync {
		if err := w.sync(true); err != nil {
			return err
		}
	}
	return w.acknowledge(&done)
}

// sync makes what was written durable. During a long one the next group may be made.
func (w *writer) sync(ahead bool) error {
	if w.end <= w.synced {
		return nil
	}
	began, end := time.Now(), w.end
	var err error
	if ahead && end-w.synced >= w.l.opts.aheadFrom {
		err = w.syncAssisted()
	} else {
		err = w.file.f.Sync()
	}
	if err != nil {
		return fmt.Errorf("syncing log file %s up to position %d: %w", w.file.name, end, err)
	}
	bytes := end - w.synced
	w.synced, w.lastSync = end, time.Now()
	if f := w.l.opts.Events.Synced; f != nil {
		f(int(bytes), w.lastSync.Sub(began))
	}
	return nil
}

// syncAssisted syncs and lets go of everything else meanwhile, so that the assistant can
// go on with it.
func (w *writer) syncAssisted() error {
	l, file := w.l, w.file.f
	l.mu.Lock()
	l.assisted = true
	if l.queue.head != nil {
		poke(l.assist)
	}
	l.mu.Unlock()
	w.syncing = w.end
	<-w.hands
	err := file.Sync()
	w.hands <- struct{}{}
	w.syncing = 0
	l.mu.Lock()
	l.assisted = false
	l.space.queued += l.queue.part()
	l.mu.Unlock()
	return errors.Join(err, w.failed)
}

// assistant makes the next group while the writer waits for the disk. It is a goroutine
// of its own, not the sync, so that nobody has to be woken between one sync and the next.
func (w *writer) assistant() {
	for {
		select {
		case <-w.l.assist:
		case <-w.l.quit:
			return
		}
		select {
		case w.hands <- struct{}{}:
		case <-w.l.quit:
			return
		}
		if w.syncing != 0 && w.failed == nil {
			w.failed = w.ahead()
		}
		<-w.hands
	}
}

// acknowledge applies what was laid out up to some point, calls Done for the writes that
// were laid out in full then, and takes both off the lists.
func (w *writer) acknowledge(up *laidOut) error {
	l := w.l
	l.mu.Lock()
	if l.killed {
		l.mu.Unlock()
		return errKilled
	}
	if l.err != nil { // the preparer's: another file failed
		defer l.mu.Unlock()
		return l.err
	}
	if step := Position(l.space.size / 16); l.space.at/step != w.at/step {
		l.kick() // the next file is begun long before an append would wait for it
	}
	l.end, l.synced, l.space.at = up.end, w.synced, w.at
	for i := range w.ops[:up.ops] {
		o := &w.ops[i]
		if o.section != nil {
			o.section.capture(o.shard)
			continue
		}
		if o.shard.forgotten { // A copy forward may follow the shard's Forget.
			l.forgottenBelow = up.end
		}
		if _, err := l.index.apply(o.shard, o.placed); err != nil {
			l.mu.Unlock()
			return err
		}
		if o.entry != nil {
			l.index.cache.append(o.shard, o.entry)
		}
	}
	for _, wr := range w.order[w.done:up.writes] {
		l.space.queued -= wr.cost
	}
	l.broadcast()
	l.mu.Unlock()
	w.ops = cut(w.ops, up.ops)
	w.written.ops -= up.ops
	for w.done < up.writes {
		wr := w.order[w.done]
		w.done++
		wr.shard = nil
		if wr.Done != nil {
			wr.Done(nil)
		}
	}
	if w.placed == len(w.order) { // nobody goes through them
		w.order = cut(w.order, w.done)
		w.placed, w.written.writes, w.done = w.placed-w.done, w.written.writes-w.done, 0
	}
	return nil
}

// cut takes the first n away and keeps the room.
func cut[T any](list []T, n int) []T {
	left := copy(list, list[n:])
	clear(list[left:])
	return list[:left]
}

// poison stops the log for good: a write or a sync failed, and nothing may be
// retried over it, as the page cache no longer tells what is on disk.
func (l *Log) poison(err error) {
	l.mu.Lock()
	if l.err != nil {
		l.mu.Unlock()
		return
	}
	l.err = err
	l.broadcast()
	l.mu.Unlock()
	_ = l.identity.markPoisoned() // if it can; the failure above is the one to tell
	close(l.failed)
	if f := l.opts.Events.Failed; f != nil {
		f(err)
	}
	l.signal()
}

// fail answers everything that was not acknowledged. Nothing is written after it.
func (w *writer) fail(err error) {
	l := w.l
	l.mu.Lock()
	head := l.queue.head
	l.queue = queue{}
	l.mu.Unlock()
	rest := w.order[w.done:]
	w.order, w.done, w.placed, w.written = nil, 0, 0, laidOut{}
	for _, wr := range rest {
		if wr.Done != nil {
			wr.Done(err)
		}
	}
	for head != nil {
		wr := head
		head = wr.next
		if wr.Done != nil {
			wr.Done(err)
		}
	}
}
