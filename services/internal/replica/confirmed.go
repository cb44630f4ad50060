package replica

import "github.com/varve-io/varve/meta"

// ConfirmedManifest returns the archive mark of the newest manifest that the committed log
// knows to be in the bucket, or 0 if there is none, and the offset below which that
// manifest covers every record. Until a lineage has a manifest of its own, the mark is
// that of its base.
func (d *Durable) ConfirmedManifest() (mark meta.LSN, next meta.Offset) {
	if pending := d.state.marks; len(pending) > 0 {
		return pending[0].Parent, d.state.confirmedOff
	}
	return d.state.mark, d.state.confirmedOff
}

// LastMark returns the newest archive mark in the log, committed or not, or 0 if there is none.
func (d *Durable) LastMark() meta.LSN { return d.tail.mark }
