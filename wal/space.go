package wal

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal/frame"
)

// space counts room. Only files that exist and are written before count, so what
// is promised can't meet a full disk:
//
//	|<- current ->|<- next ->|<- free files ->|<- not yet made ->|
//	 used | room  |   room   |  room  |  room |  up to the budget
//	       \_______________________________/
//	        physical = queued + reserved + kept back + what can be promised
//
// Kept back are one file for commands and one for a copy forward. What a file
// loses because a frame doesn't fit into its rest is at most slack, and is left
// out from the start.
type space struct {
	size      int64 // of a file
	most      int   // files within the budget
	current   *logFile
	at        Position   // where the next group starts, in current
	next      *logFile   // prepared to follow current; nil while the preparer works on it
	free      []*logFile // hold nothing; oldest first
	stale     []*logFile // hold nothing and have a size of before: to be removed
	slack     int64      // cost of the largest frame that room was asked for: what producers reckon with
	admitted  int64      // and of the largest that got it: who is refused must not take the room of commands and copies
	reserved  int64      // promised
	queued    int64      // taken by writes that are not applied yet
	preparing *logFile   // on its way to be next
	making    int        // files that are being made
	needed    time.Time  // when a file was last begun without a surplus of free ones
	made      uint64     // last file number used
	wanted    bool       // a reservation asks for another file
	attempts  uint64     // how often the preparer tried to make a wanted file
	full      error      // why the last attempt failed
	leftFree  int64      // bytes that the disk said it had then
	lacking   int64      // bytes of the budget that the disk has no room for
	waiting   list.List  // of producers, in order of arrival: a chan struct{} each, closed once it is the first
	awaited   int64      // the room that they wait for
	asking    int        // how many wait for room, commands too
}

// A write that finds nothing queued that takes room starts a batch, and pays for what the batch
// takes beyond its frames: header and padding of its group, of another one if a
// file ends in between, and the bare header that vouches for it. Writes that join
// a batch pay for their frames, and a thousandth for the groups that a large batch
// is split into.
const batchOverhead = 4 * frame.Block

// joining is the most room that frames of that many bytes take in a batch.
func joining(frames int64) int64 { return frames + frames/(groupLimit/frame.Block) + 1 }

// alone is the room to promise for frames of that many bytes: their own group and
// a bare header.
func alone(frames int64) int64 {
	return int64(frame.Align(uint64(joining(frames)+frame.GroupSize))) + frame.Block
}

// charge is the room that a write takes when it is queued now. Called with the mutex.
func (q *queue) charge(frames int64) int64 {
	if q.cost+q.ahead == 0 { // nothing, or only what takes no room and pays for no batch
		return joining(frames) + batchOverhead
	}
	return joining(frames)
}

// fresh is what a file that holds nothing can take for certain.
func (s *space) fresh(slack int64) int64 {
	return max(0, s.size-2*frame.Block-slack)
}

// physical is the room in the files that exist, with that much slack.
func (s *space) physical(slack int64) int64 {
	room := max(0, int64(s.current.limit())-int64(s.at)-slack)
	for _, f := range s.free {
		room += max(0, f.size-2*frame.Block-slack)
	}
	if s.next != nil {
		room += max(0, s.next.size-2*frame.Block-slack)
	}
	if s.preparing != nil {
		room += max(0, s.preparing.size-2*frame.Block-slack)
	}
	return room
}

// keptForCommands and keptForCopy are the room that producers never get.
func (s *space) keptForCommands(slack int64) int64 { return s.fresh(slack) }
func (s *space) keptForCopy(slack int64) int64     { return s.fresh(slack) }

func (s *space) files(x *index) int {
	n := len(x.files) + len(s.free) + len(s.stale) + s.making
	for _, f := range []*logFile{s.next, s.preparing} {
		if f != nil {
			n++
		}
	}
	return n
}

func (s *space) bytes(x *index) (all, used int64) {
	for _, f := range x.files {
		used += f.size
	}
	all = used + int64(s.making)*s.size
	for _, f := range slices.Concat(s.free, s.stale) {
		all += f.size
	}
	if s.next != nil {
		all += s.next.size
	}
	if s.preparing != nil {
		all += s.preparing.size
	}
	return all, used
}

// Reserve waits for room for an append of that many bytes of payload, until ctx's
// deadline; then it returns a *meta.Throttled. A disk without room for another
// log file is a [meta.ErrExhausted] at once. Call release after Append, or when
// the append is given up; more than once is harmless.
func (l *Log) Reserve(ctx context.Context, bytes int64) (release func(), err error) {
	return l.reserve(ctx, bytes, false)
}

// ReserveCommand is [Log.Reserve] for a command (a trim, a mark, a confirmation):
// it has room of its own, which producers can't use up.
func (l *Log) ReserveCommand(ctx context.Context, bytes int64) (release func(), err error) {
	return l.reserve(ctx, bytes, true)
}

// Room is how many bytes could still be promised to producers, and how many a log that
// holds nothing could promise; and [Status.Limit].
func (l *Log) Room() (left, all, limit int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.space
	made, _ := s.bytes(l.index)
	left = l.unpromised() + s.fresh(s.slack)*max(0, (l.limit()-made)/s.size)
	if files := l.limit()/s.size - 2; files > 1 { // a single one is given back only once it is used up
		all = s.fresh(s.slack) * files
	}
	return max(0, left), all, l.limit()
}

// MaxReserve is the most bytes that one reservation may ask for. Each is taken for a single
// frame: as much as the largest so far is not counted on at the end of every file.
func (l *Log) MaxReserve() int64 { return l.largest(l.budget) - frameAllowance }

// TryReserve is [Log.Reserve] that never waits: nil when it would, or has an error to
// tell.
func (l *Log) TryReserve(bytes int64) (release func()) {
	if bytes < 0 || bytes > l.MaxReserve() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	release, _ = l.reserveNow(bytes, false)
	return release
}

// TryBorrow is [Log.TryReserve] for entries that must be stored before the log can be freed. They
// go ahead of waiting producers, and may use half of the space that is kept for commands.
func (l *Log) TryBorrow(bytes int64) (release func()) {
	if bytes < 0 || bytes > l.MaxReserve() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s, size := &l.space, bytes+frameAllowance
	slack := max(s.admitted, slackFor(size))
	if l.usable() != nil || s.physical(slack)-s.queued-s.reserved-s.keptForCopy(slack)-s.keptForCommands(slack)/2 < alone(size) {
		return nil
	}
	return l.promise(size)
}

func (l *Log) reserve(ctx context.Context, bytes int64, command bool) (func(), error) {
	if bytes < 0 || bytes > l.MaxReserve() {
		return nil, meta.Invalidf("an append of %d bytes is too large for a log of %d bytes in files of %d: at most %d", bytes, l.opts.Budget, l.folder.size, l.MaxReserve())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if release, err := l.reserveNow(bytes, command); release != nil || err != nil {
		return release, err
	}
	return l.queueForRoom(ctx, bytes+frameAllowance, command)
}

// reserveNow takes room if there is some that nobody waits for; nil otherwise. Were a producer
// to join the line whenever there is one, a busy log would never get rid of it (a convoy: Blasgen
// et al., 1979). Called with the mutex.
func (l *Log) reserveNow(bytes int64, command bool) (release func(), err error) {
	size := bytes + frameAllowance
	if err := l.usable(); err != nil {
		return nil, err
	}
	if granted, _ := l.grant(size, l.space.awaited, command); !granted {
		return nil, nil
	}
	return l.promise(size), nil
}

// queueForRoom waits, producers in the order of their arrival. Called with the
// mutex, which it lets go of while it waits.
func (l *Log) queueForRoom(ctx context.Context, size int64, command bool) (func(), error) {
	l.space.asking++
	defer func() { l.space.asking-- }()
	if !command {
		place := l.space.waiting.PushBack(make(chan struct{}))
		l.space.awaited += alone(size)
		defer l.leave(place, alone(size))
		if !l.moveUp(ctx, place) {
			return nil, throttled(ctx)
		}
	}
	told := false
	for asked := uint64(0); ; {
		if err := l.usable(); err != nil {
			return nil, err
		}
		granted, more := l.grant(size, 0, command)
		if granted {
			return l.promise(size), nil
		}
		if more {
			// Made before it is promised, so that a full disk is met here.
			if asked != 0 && l.space.attempts >= asked && l.space.full != nil {
				return nil, l.space.full
			}
			if asked == 0 {
				asked = l.space.attempts + 1
			}
			l.space.wanted = true
			l.kick()
		}
		changed, used, limit := l.watch(), l.used(), l.limit()
		l.mu.Unlock()
		if (!more || limit < l.budget) && !told && l.opts.Events.Pressure != nil {
			told = true
			l.opts.Events.Pressure(used, limit)
		}
		select {
		case <-changed:
			l.mu.Lock()
		case <-ctx.Done():
			l.mu.Lock()
			return nil, throttled(ctx)
		}
	}
}

// frameAllowance is what frames add to a payload: headers of entry and frame,
// and a bind record.
const frameAllowance = 1024

// slackFor is the most that a file can lose at its end to a frame of that size.
func slackFor(bytes int64) int64 { return bytes + frame.GroupSize + frame.Block }

// largest is the largest frame that gets room in a log of so many bytes that holds nothing: what is
// then certain of all files but the two kept back must take it.
func (l *Log) largest(bytes int64) int64 {
	files, each := max(0, bytes/l.folder.size-2), l.folder.size-2*frame.Block-slackFor(0)
	// Solved for the frame: files*(each-frame) >= alone(frame).
	return min(frame.MaxEntrySize, (files*each-alone(frame.Block))*1024/((files+1)*1024+1))
}

// grant says whether there is room for a command's frame of that size, or for a producer's beside
// what others wait for, and whether another file would help. Called with the mutex.
func (l *Log) grant(size, others int64, command bool) (granted, more bool) {
	s := &l.space
	if s.full != nil && s.slack > slackFor(l.largest(l.limit())) {
		s.slack = s.admitted // what this disk can never take keeps nothing else out
	}
	s.slack = max(s.slack, slackFor(size))
	var room int64
	if command {
		slack := max(s.admitted, slackFor(size))
		room = s.physical(slack) - s.queued - s.reserved - s.keptForCopy(slack)
	} else {
		room = l.unpromised() - others
	}
	if room >= alone(size) {
		return true, false
	}
	return false, l.mayGrow()
}

// promise takes room for a frame of that size. Called with the mutex.
func (l *Log) promise(size int64) (release func()) {
	cost := alone(size)
	l.space.admitted = max(l.space.admitted, slackFor(size))
	l.space.reserved += cost
	released := false
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !released {
			released = true
			l.space.reserved -= cost
			l.broadcast()
		}
	}
}

// moveUp waits until a producer is the first in line, or ctx ends. Only that one looks at
// each change: were all woken, ten thousand would take minutes to get through. Called with
// the mutex, which it lets go of while it waits.
func (l *Log) moveUp(ctx context.Context, place *list.Element) bool {
	if place == l.space.waiting.Front() {
		return true
	}
	l.mu.Unlock()
	defer l.mu.Lock()
	select {
	case <-place.Value.(chan struct{}):
		return true
	case <-ctx.Done():
		return false
	}
}

// leave takes a producer out of the line and lets the next one look. Called with
// the mutex.
func (l *Log) leave(place *list.Element, cost int64) {
	l.space.awaited -= cost
	if next := place.Next(); next != nil && place == l.space.waiting.Front() {
		close(next.Value.(chan struct{}))
	}
	l.space.waiting.Remove(place)
}

// used is the bytes of the files that hold something. Called with the mutex.
func (l *Log) used() int64 {
	_, used := l.space.bytes(l.index)
	return used
}

func throttled(ctx context.Context) error {
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ctx.Err()
	}
	return &meta.Throttled{RetryAfter: time.Second, Why: "the log has reached its size limit (--wal-budget) and is waiting for records to be archived"}
}

// exhausted marks an error of a full disk as [meta.ErrExhausted].
func exhausted(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return meta.Errorf(meta.ErrExhausted, "%w: free some space on that disk", err)
	}
	return err
}

// exhaustedf is for a write that came without a reservation and finds no room.
func (l *Log) exhaustedf(cost int64) error {
	return meta.Errorf(meta.ErrExhausted, "the log has no space for %d bytes: %d bytes in files, %d reserved, %d queued; reserve space first", cost,
		l.space.physical(l.space.admitted), l.space.reserved, l.space.queued)
}
