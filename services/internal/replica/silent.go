package replica

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// minSilentAge is the log age for which a producer stays whatever the clocks say.
const minSilentAge = 10 * maxStep

// evictSilent evicts the producers that have been silent for the expiry by [Propose.VerifiedTime]. The log age of a
// shard that is written in bursts would take years to expire them. It returns false if it has refused the proposal.
func (r *Replica) evictSilent(p *Propose) bool {
	// The entry names a count, which selects the right producers only if no other entry is pending.
	if p.VerifiedTime == 0 || r.d.over.len() > 0 || r.closed() || r.d.tail.final() {
		return true
	}
	s := &r.d.state
	before := p.VerifiedTime - meta.Micros(s.expiry+2*s.expiry/sweeps) // In a busy shard, the log age comes first.
	keep := len(s.table.clients)
	for _, c := range s.table.clients {
		if c.batches[len(c.batches)-1].time < before && s.age-c.age >= minSilentAge && s.transactions.Of(c.id) == nil {
			keep--
		}
	}
	evict := entry.EvictPayload{Producers: uint32(keep), Bytes: uint32(s.table.bytes), NoteTime: true}
	return keep == len(s.table.clients) || r.appendFor(p, entry.Evict, evict.AppendTo(nil))
}
