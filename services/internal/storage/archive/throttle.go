package archive

import (
	"iter"
	"time"

	"github.com/varve-io/varve/meta/entry"
)

const (
	throttleStep  = 256 << 10 // bytes of an upload between two pauses
	throttlePause = 2 * time.Millisecond
	throttleLead  = 3 // An upload goes at least this many times faster than the log grows.
)

// throttle spreads an upload over time while clients append. At full speed an upload takes a
// core, and perhaps the log's disk, for a tenth of a second, and the appends of that time make
// up the 99th percentile. Appended returns how many bytes the log has taken.
func throttle(entries iter.Seq2[entry.Entry, error], appended func() int64, urgent func() bool) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		began, sent := appended(), int64(0)
		for e, err := range entries {
			if !yield(e, err) {
				return
			}
			size := int64(e.Size())
			if sent += size; sent%throttleStep >= size {
				continue
			}
			if grown := appended() - began; grown > 0 && grown*throttleLead < sent && !urgent() {
				time.Sleep(throttlePause)
			}
		}
	}
}

// urgent reports whether the upload should go at full speed: a client waits for the shard's next
// upload, another shard waits for a slot, or a log is short of space.
func (r *round) urgent() bool {
	a := r.a
	if a.pool.crowded.Load() || a.opts.Log.UnderPressure() || a.gate.usage() > logLow || a.opts.Host.FollowersFull() {
		return true
	}
	s := r.t.snapshot()
	return s.wanted != 0 || s.has(flagRetire)
}
