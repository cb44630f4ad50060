package replica

import "slices"

// A duplicate appends nothing, so its answer would need no other member. But the stream may have been deleted while
// its leader was paused, and the request may be the first of a producer in a new stream of the same name. Members
// that know of the delete confirm no round.

// confirmDuplicate makes a duplicate wait for the next round of confirmations, which [Replica.releaseConfirmed] begins.
// Its first copy is committed by now, so it holds up no other answer in that queue.
func (r *Replica) confirmDuplicate(w waiter) {
	w.round = r.round + 1
	r.confirming.push(w)
}

// WaitingDuplicates returns the ids of the unanswered proposals that are duplicates, and so have appended nothing.
func (r *Replica) WaitingDuplicates() (ids []uint64) {
	if r.queues == nil {
		return nil
	}
	for _, w := range slices.Concat(r.committing.all(), r.confirming.all(), r.archiving) {
		if w.stored {
			ids = append(ids, w.answer.ID)
		}
	}
	return ids
}
