package model

import (
	"errors"

	"github.com/varve-io/varve/services/internal/recovery/outdated"
)

// offerOlderCatalog stops the brokers, and expects each to refuse the catalog from before the stop.
// It then puts the current catalog back, as the refusal advises. The brokers stay down.
func (r *run) offerOlderCatalog() {
	r.say("stop all brokers, and try to start them with an older catalog")
	c := r.target.(memory).c
	older := c.KV.Backup()
	for _, n := range c.Running() {
		must(n.Stop())
	}
	current := c.KV.Backup()
	c.KV.Rewind(older)
	for _, n := range c.Nodes {
		if err := n.TryStart(); !errors.Is(err, outdated.ErrCatalog) {
			fail("broker %s starts on an older catalog with the result %v, want a refusal", n.ID, err)
		}
	}
	c.KV.Rewind(current)
}
