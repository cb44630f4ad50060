package wal

import (
	"time"

	"github.com/varve-io/varve/wal/frame"
)

// ampleFiles is for how many files a disk that was full needs room before they are made ahead of
// need again. The first that an operator frees may be wanted by a bucket on the same disk.
const ampleFiles = 4

// Gauge asks the disk how much of the budget it has room for, which [Status.Limit] and [Log.Room]
// go by. Call it every second or so; else a small disk is noticed only when a file can't be made.
func (l *Log) Gauge() {
	free, err := l.folder.free()
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.space
	if s.surplus() {
		if err == nil && free == 0 {
			s.needed = time.Time{} // The bucket or the catalog may need the space now.
		}
		l.kick()
	}
	if err != nil || s.making > 0 || s.full != nil && free <= s.leftFree { // a quota does not show in what is free
		return
	}
	all, _ := s.bytes(l.index)
	s.lacking = max(0, l.budget-all-free)
	if free >= s.leftFree+ampleFiles*s.size {
		s.full = nil
	}
}

// free is the bytes of as many more files as the disk has room for.
func (d *folder) free() (int64, error) {
	free, err := d.fs.Free(d.dir)
	return max(0, int64(min(free, 1<<62))-d.spare.Load()) / d.size * d.size, err
}

// limit is the budget, as far as the disk has room for it. Called with the mutex.
func (l *Log) limit() int64 { return l.budget - l.space.lacking }

// pressed is [Status.Pressed]. On a full disk, half of the files may be those that are kept back.
// Called with the mutex.
func (l *Log) pressed() bool {
	return l.used() > l.limit()/2 || l.space.full != nil && l.unpromised() < l.space.slack+2*frame.Block
}
