package sim

import (
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// closeShard closes the shard for good while the clients write. The first leader that is asked
// crashes soon afterwards, so the close may be lost, committed or acknowledged by then.
func (w *world) closeShard() {
	t := w.leader().truth
	for _, c := range w.clients {
		c.stop = false
	}
	w.until(w.now + 50*ms)
	crashed := false
	w.await(func() string {
		if t.closeAcked {
			return ""
		}
		if w.leader() != nil {
			h := w.host(w.cat.row.leader.Broker)
			w.ask(h, replica.Propose{Kind: replica.ProposeNote, Note: &entry.NotePayload{Close: true}}, nil)
			if !crashed {
				w.until(w.now + w.between(0, 10*ms))
				h.crash(!h.periodic)
				crashed = true
			}
		}
		return "the close is not acknowledged"
	})
	w.until(w.now + 100*ms)
	w.converge()
}
