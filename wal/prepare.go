package wal

import "time"

// preparer makes log files before they are needed, so that the writer never
// waits for zeroes to be written: it keeps one file ready to follow the current
// one, makes more when reservations ask for them or little is left, and removes
// what is too much, promised to nobody and asked for by nobody. One goroutine.
func (l *Log) preparer() {
	for {
		l.mu.Lock()
		step := l.chore()
		l.mu.Unlock()
		if step != nil {
			step()
			if !l.stopped() {
				continue
			}
		}
		select {
		case <-l.prepares:
		case <-l.quit:
			return
		}
	}
}

// stopped reports whether the log's goroutines were told to end.
func (l *Log) stopped() bool {
	select {
	case <-l.quit:
		return true
	default:
		return false
	}
}

// chore chooses the preparer's next step, or nil. Called with the mutex.
func (l *Log) chore() func() {
	s := &l.space
	switch all, _ := s.bytes(l.index); {
	case l.killed || l.err != nil:
		return nil
	case len(s.stale) > 0:
		f := s.stale[0]
		s.stale = s.stale[1:]
		f.endUse()
		return func() { _ = l.folder.remove(f) } // what stays is found at the next start
	case s.next == nil && len(s.free) > 0:
		f := s.free[0]
		s.free = s.free[1:]
		s.preparing = f
		f.endUse()
		first := s.current.end()
		return func() { l.prepareNext(f, first) }
	case (s.wanted || s.full == nil && l.low()) && l.mayGrow():
		s.wanted = false
		s.making = 1
		s.made++
		number := s.made
		return func() { l.grow(number) }
	case len(s.free) > 0 && (s.asking == 0 && s.surplus() && time.Since(s.needed) >= keepSurplus || all > l.budget && l.regularFiles() > workingFiles) && l.unpromised() >= 2*s.fresh(s.slack):
		f := s.free[len(s.free)-1]
		s.free = s.free[:len(s.free)-1]
		f.endUse()
		return func() { _ = l.folder.remove(f) } // what stays is found at the next start
	}
	s.wanted = false
	return nil
}

// keepSurplus is how long surplus files stay after they were last needed. The next burst would have to
// write them again, and on some file systems their removal holds up every sync for a second.
const keepSurplus = time.Hour

// surplus reports whether more than half of the budget is in free files.
func (s *space) surplus() bool { return len(s.free) > max(minFiles, s.most/2) }

// low says that a file should be made ahead of need. Called with the mutex.
func (l *Log) low() bool {
	return l.space.next == nil || l.unpromised() < l.space.fresh(l.space.slack)
}

// unpromised is the room that producers could still be promised without another
// file. Called with the mutex.
func (l *Log) unpromised() int64 {
	s := &l.space
	return s.physical(s.slack) - s.queued - s.reserved - s.keptForCommands(s.slack) - s.keptForCopy(s.slack)
}

func (l *Log) prepareNext(f *logFile, first Position) {
	err := l.folder.prepare(f, first)
	l.mu.Lock()
	l.space.preparing = nil
	if err == nil {
		l.space.next = f
	} else {
		l.space.free = append(l.space.free, f)
	}
	l.broadcast()
	l.mu.Unlock()
	if err != nil {
		l.poison(err)
	}
}

func (l *Log) makeFile(number uint64) error {
	f, err := l.folder.create(number, l.pace)
	var free int64
	if err != nil {
		free, _ = l.folder.free() // none, if it won't say
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.broadcast()
	l.space.making = 0
	if outOfDescriptors(err) {
		return err
	}
	l.space.attempts++
	l.space.full, l.space.leftFree = err, free
	if err == nil {
		l.space.free = append(l.space.free, f)
	}
	if all, _ := l.space.bytes(l.index); err != nil || all > l.limit() {
		l.space.lacking = max(0, l.budget-all)
	}
	return err
}

// pace is the [pacer] that has a file ready when three quarters of the room that it was begun
// with are used. While it is ahead of that, the disk is left to commits for most of the time.
func (l *Log) pace(filled int64, took time.Duration) (behind int64) {
	l.mu.Lock()
	s := &l.space
	behind = (s.fresh(s.slack)-l.unpromised())*4/3 - filled
	if s.wanted || s.asking > 0 {
		behind = s.size
	}
	if s.next == nil { // the preparer is needed for that, before the current file ends
		behind = max(behind, s.current.offset(s.at)*4/3-filled)
	}
	l.mu.Unlock()
	if behind <= 0 {
		select {
		case <-time.After(min(8*took, 20*time.Millisecond)):
		case <-l.quit:
		}
	}
	return behind
}
