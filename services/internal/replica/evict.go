package replica

import (
	"cmp"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// strictShare is the part of the producer table, as a divisor, that relaxed producers leave free.
// Other producers never evict, so they would otherwise be refused until the relaxed ones expire.
const strictShare = 16

// Under [Propose.Crowded], a new relaxed producer takes the place of one that has been silent for
// crowdedSilence. That is half the time for which Kafka's Java client retries a batch. A table may
// still grow to crowdedMinimum, because a new shard has no producer to replace.
const (
	crowdedSilence meta.Micros = 60_000_000
	crowdedMinimum int         = 16
)

// crowdedLimit returns the number of producers that the table may have under [Propose.Crowded].
func (r *Replica) crowdedLimit() int { return max(len(r.d.state.table.clients), crowdedMinimum) }

// activeProducers counts the producers that have a batch pending, or one younger than crowdedSilence.
func (r *Replica) activeProducers(now meta.Micros) int {
	n := len(r.d.over.last)
	for _, c := range r.d.state.table.clients {
		if r.d.over.last[c.id] == 0 && now-c.batches[len(c.batches)-1].time < crowdedSilence {
			n++
		}
	}
	return n
}

// eviction returns the entry that must precede a relaxed batch, or false if the table has space.
// most bounds the number of producers, unless it is 0, and so does [Replica.crowdedLimit] if crowded.
//
// The entry names sizes and not producers. It therefore holds whatever is pending before it, and
// evicts nothing if the estimate here was too high.
func (r *Replica) eviction(v *verdict, most int, crowded bool) (entry.EvictPayload, bool) {
	if !v.grows {
		return entry.EvictPayload{}, false
	}
	limit := r.producerLimit(v.known)
	bytes := max(0, limit-limit/strictShare-clientSize-storedSize)
	keep := entry.EvictPayload{Producers: math.MaxUint32, Bytes: uint32(bytes)}
	full := r.d.producerBytes() > bytes
	if most -= most / strictShare; crowded {
		most = min(cmp.Or(most, math.MaxInt32), r.crowdedLimit())
	}
	if !v.known && most > 0 {
		keep.Producers = uint32(most - 1)
		full = full || len(r.d.state.table.clients)+len(r.d.over.last) >= most && r.producers() >= most
	}
	return keep, full
}

// evict forgets the producers whose last batch is the oldest, until the table has the given size. It keeps
// those with an open transaction.
func (t *table) evict(keep entry.EvictPayload, transactions *participant.State) {
	count := len(t.clients)
	fits := func() bool {
		return int64(count) <= int64(keep.Producers) && int64(t.bytes-t.groupBytes) <= int64(keep.Bytes)
	}
	if fits() {
		return
	}
	free := func(c *client) bool { return transactions.Of(c.id) == nil }
	release := func(c *client) {
		count, t.bytes = count-1, t.bytes-c.size()
		if keep.NoteTime {
			t.evicted = max(t.evicted, c.batches[len(c.batches)-1].time)
		}
	}
	// One is nearly always enough, and is found without sorting.
	oldest := slices.MinFunc(t.clients, bySilence)
	if free(oldest) {
		i, _ := t.search(oldest.id)
		t.clients = slices.Delete(t.clients, i, i+1)
		if release(oldest); fits() {
			return
		}
	}
	for _, oldest = range slices.SortedFunc(slices.Values(t.clients), bySilence) {
		if !free(oldest) {
			continue
		}
		if release(oldest); fits() {
			break
		}
	}
	t.clients = slices.DeleteFunc(t.clients, func(c *client) bool { return bySilence(c, oldest) <= 0 && free(c) })
}

// mayHaveForgotten reports whether a producer that has appended after a time may have been evicted or have expired.
func (s *State) mayHaveForgotten(since meta.Micros) bool {
	// The log age grows no faster than the append time.
	return since < s.table.evicted || s.age > s.expiry && s.time-since > meta.Micros(s.expiry)
}

// bySilence orders producers by the offset of their last batch, which depends on no clock.
func bySilence(a, b *client) int {
	if order := cmp.Compare(a.batches[len(a.batches)-1].offset, b.batches[len(b.batches)-1].offset); order != 0 {
		return order
	}
	return cmp.Compare(a.id, b.id)
}
