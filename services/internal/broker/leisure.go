package broker

import (
	"iter"
	"time"

	"github.com/varve-io/varve/meta/entry"
)

const (
	leisureStep = 256 << 10 // bytes of an upload between two rests
	leisureRest = 2 * time.Millisecond
	leisureLead = 3 // how many times faster than the log grows each pass of an upload goes, at least
)

// leisurely spreads an upload out while clients append. All at once it takes a core, and perhaps
// the log's disk, for a tenth of a second, and the appends of that time are the 99th percentile.
// Logged is how many bytes the log has taken.
func leisurely(entries iter.Seq2[entry.Entry, error], logged func() int64, hurry func() bool) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		began, walked := logged(), int64(0)
		for e, err := range entries {
			if !yield(e, err) {
				return
			}
			size := int64(e.Size())
			if walked += size; walked%leisureStep >= size {
				continue
			}
			if grown := logged() - began; grown > 0 && grown*leisureLead < walked && !hurry() {
				time.Sleep(leisureRest)
			}
		}
	}
}

// hurried reports whether somebody waits for the shard's next upload, another shard for its archiver, or a log for room.
func (s *shard) hurried() bool {
	if s.b.crowded.Load() || s.b.pressure.Load() || s.b.gate.usage() > logLow || s.b.credit.anyFull() {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tier.wanted != 0 || s.tier.retire
}
