package replica

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// CommitDropped recovers a commit mark from the start of the local log. The driver calls it
// after a replay, before [New], with the first LSN that its log can still read.
//
// The log drops entries as soon as the confirmation of their manifest commits, but a replay
// may recover an older commit mark. The replica would then offer entries, or a base, that it
// cannot read, and a follower that needs them would never catch up. Entries are dropped only
// after that confirmation has committed, so their absence proves that it has.
func (d *Durable) CommitDropped(start meta.LSN) {
	if start <= d.first() {
		return
	}
	ends := make(map[meta.LSN]meta.LSN) // of the archived ranges, by the LSN of their marks
	for _, m := range d.state.marks {
		ends[m.LSN] = m.End
	}
	for _, it := range d.over.items() {
		switch {
		case it.kind == entry.Mark:
			ends[it.lsn] = it.cmd.end
		case it.kind == entry.Confirm && ends[it.cmd.mark] >= start:
			d.advance(it.lsn)
			return
		}
	}
}
