package wal

import (
	"time"

	"github.com/varve-io/varve/wal/frame"
)

// roll ends the current file with a group that names the next one, syncs it, and
// goes on there. The next file's header is on disk already, so that a file that
// is named and doesn't verify has rotted.
func (w *writer) roll() error {
	if err := w.closeGroup(); err != nil {
		return err
	}
	next, err := w.l.following()
	if err != nil {
		return err
	}
	if err := w.openGroup(); err != nil {
		return err
	}
	content := w.content
	if err := w.finishGroup(next.header.Salt); err != nil {
		return err
	}
	w.content = content
	if err := w.sync(false); err != nil {
		return err
	}
	if err := w.acknowledge(&w.written); err != nil {
		return err
	}
	w.file, w.at = next, next.first()+frame.Block
	w.l.rolled(next, w.at)
	return nil
}

// spent says that the largest append would be refused now, while there is a next
// file: a checkpoint then begins with that, so that the current one can be recycled.
// Otherwise a log of few files, of which nothing is needed any more, would wait for
// a write that it has no room to promise. A file that is too full to be copied forward is not
// left: its rest, which may be the room for commands, would be lost until they have freed it.
func (l *Log) spent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.space
	return l.unpromised() < s.slack+2*frame.Block && s.next != nil && s.at > s.current.first()+frame.Block &&
		s.current.live+s.queued <= min(s.size/2, copyable(s.fresh(s.admitted)))
}

// anchored says that the current file holds damage, which can't be copied forward, while
// the next one is the last. To leave it would take the room for commands and free none.
func (l *Log) anchored() bool {
	found, done := l.candidates(func() map[*logFile]bool {
		return map[*logFile]bool{l.space.current: len(l.space.free) == 0}
	})
	defer done()
	for _, c := range found {
		if _, _, err := c.read(); err != nil {
			_ = l.damaged(c.shard.number, err) // as a copy would have told
			return true
		}
	}
	return false
}

// following waits for the next file to be prepared.
func (l *Log) following() (*logFile, error) {
	l.mu.Lock()
	for {
		switch {
		case l.killed:
			l.mu.Unlock()
			return nil, errKilled
		case l.err != nil:
			defer l.mu.Unlock()
			return nil, l.err
		case l.space.next != nil:
			next := l.space.next
			l.mu.Unlock()
			return next, nil
		}
		changed := l.watch()
		l.mu.Unlock()
		l.kick()
		select {
		case <-changed:
		case <-l.quit: // the preparer has ended
			return nil, errKilled
		}
		l.mu.Lock()
	}
}

// rolled makes the next file the current one.
func (l *Log) rolled(next *logFile, at Position) {
	l.mu.Lock()
	l.space.current, l.space.next, l.space.at = next, nil, at
	l.index.files = append(l.index.files, next)
	if next.begun = time.Now(); !l.space.surplus() {
		l.space.needed = next.begun
	}
	used, limit := l.used(), l.limit()
	l.mu.Unlock()
	l.kick()
	if f := l.opts.Events.Pressure; f != nil && used >= limit/2 {
		f(used, limit)
	}
}
