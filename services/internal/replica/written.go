package replica

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// WrittenManifest is [Durable.ConfirmedManifest], but includes the confirmations above the commit
// mark, which lags after a restart. A confirmation is appended only after its manifest is written.
func (d *Durable) WrittenManifest() (mark meta.LSN, next meta.Offset) {
	mark, next = d.ConfirmedManifest()
	ends := make(map[meta.LSN]meta.Offset) // by the LSN of their marks
	for _, m := range d.state.marks {
		ends[m.LSN] = m.NextOffset
	}
	for _, it := range d.over.items() {
		switch it.kind {
		case entry.Mark:
			ends[it.lsn] = it.cmd.next
		case entry.Confirm:
			if end, ok := ends[it.cmd.mark]; ok {
				mark, next = it.cmd.mark, max(next, end)
			}
		}
	}
	return mark, next
}
