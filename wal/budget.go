package wal

import (
	"errors"
	"syscall"
	"time"

	"github.com/varve-io/varve/wal/frame"
)

// usableBudget is the budget that the lengths of the log files may add up to. A file
// system adds index blocks to a large file, and those count against the budget too.
func usableBudget(budget, fileSize int64) int64 {
	overhead := fileSize / 1024 &^ (frame.Block - 1)
	return max(budget-budget/fileSize*overhead, minFiles*fileSize)
}

// workingFiles is how many files a log needs to make progress: one for commands, one for a
// copy forward, and two for producers.
const workingFiles = 4

// mayGrow reports whether another file may be made. After the budget or the file size was
// changed, files of the old size may take the whole budget until their entries are
// archived. That takes writes, so the working files are made regardless. Called with the
// mutex.
func (l *Log) mayGrow() bool {
	all, _ := l.space.bytes(l.index)
	return all+l.space.size <= l.budget || l.regularFiles() < workingFiles
}

// regularFiles counts the files of the configured size. Called with the mutex.
func (l *Log) regularFiles() int {
	n := l.space.files(l.index) - len(l.space.stale)
	for _, f := range l.index.files {
		if f.size != l.space.size {
			n--
		}
	}
	return n
}

// leaveOversized ends a current file that is larger than the configured size, at a start,
// so that a checkpoint can remove it.
func (l *Log) leaveOversized() error {
	if s := &l.space; s.current.size <= s.size || s.next == nil || len(s.free) == 0 {
		return nil
	}
	if err := l.writer.roll(); err != nil {
		return err
	}
	l.end, l.synced = l.writer.end, l.writer.synced
	return l.stock()
}

// descriptorPause is the time between attempts to make a file at the limit of open files.
const descriptorPause = 100 * time.Millisecond

// outOfDescriptors reports whether the process or the system is at its limit of open
// files. That says nothing about the disk and usually passes.
func outOfDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// grow makes a file in the preparer. At the limit of open files it pauses, and the preparer
// tries again while the file is needed. Reservations wait until their own deadlines.
func (l *Log) grow(number uint64) {
	err := l.makeFile(number)
	if !outOfDescriptors(err) {
		return
	}
	if f := l.opts.Events.Postponed; f != nil {
		f(err)
	}
	select {
	case <-time.After(descriptorPause):
	case <-l.quit:
	}
}
