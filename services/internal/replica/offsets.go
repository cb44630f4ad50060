package replica

import "github.com/varve-io/varve/meta"

// Offsets returns the first and the next offset at the end of the log, committed or not. The
// result is not ok if the log is unknown or may have lost entries.
func (d *Durable) Offsets() (first, next meta.Offset, ok bool) {
	return d.tail.start, d.tail.next, !d.broken && !d.stranger && d.lineage != 0
}
