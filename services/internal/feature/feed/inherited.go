package feed

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
)

// This file keeps a source from repeating its copies after a restore or an abandon. Its stored position is usually
// behind its copies, and the index has those under an earlier lineage, so it would accept them again.

// mayRepeat reports whether the source's next record may have been copied in an earlier lineage.
func (p *progress) mayRepeat(st *State) bool { return !p.asked && p.copied.next < st.Inherited }

// inquiry asks the feed where the lineages of a source continue.
type inquiry struct {
	parts []Part
	// For each part, the offset below which its lineage has the same records as the current one. The feed may also
	// have copies of later records, which the source has lost.
	shared []meta.Offset
}

// inquire returns the inquiry of a source. It includes the current lineage, because an earlier leader may have made
// copies in that. All answers hold at one tail of the feed, which is then a valid floor.
func (p *progress) inquire(id meta.ShardID, history meta.Timeline, stable, feedStart meta.Offset) (q inquiry) {
	// The cut may have removed the entry that opened the position. Copies may then precede its floor.
	lookBack := min(p.copied.at-min(p.Archived, p.copied.at), scanOffsets)
	floor := max(p.copied.at-lookBack, feedStart)
	add := func(lineage meta.Lineage, shared meta.Offset) {
		q.parts = append(q.parts, Part{Source: Source{id, lineage}, FeedLineage: p.Lineage, Floor: floor})
		q.shared = append(q.shared, shared)
	}
	add(history.Lineage, meta.MaxOffset)
	for _, fork := range history.Forks {
		if fork.Next > p.copied.next {
			add(fork.Lineage, min(fork.Next, stable)) // An open transaction may end differently in this lineage.
		}
	}
	return q
}

// result returns the offset below which the feed has the source's records. It returns false if the index does not
// reach far enough yet.
func (q *inquiry) result(reply *Reply) (next meta.Offset, complete bool) {
	if reply.Indexed > q.parts[0].Floor && slices.Contains(reply.Next, 0) {
		return 0, false
	}
	for i, answer := range reply.Next {
		next = max(next, min(answer, q.shared[i]))
	}
	return next, true
}

// inherit takes the reply to an inquiry, and reports whether the source can go on at once.
func (p *progress) inherit(q *inquiry, reply *Reply) bool {
	if reply.Lineage != p.Lineage {
		return reply.Lineage > p.Lineage
	}
	next, complete := q.result(reply)
	if !complete {
		return false
	}
	p.asked = true
	if next > p.copied.next {
		p.copied = mark{next, reply.Lineage, reply.Tail}
	}
	return true
}

// skipCopied moves the source past the records that its earlier lineages have copied.
func (t *task) skipCopied() error {
	src := t.src
	var history meta.Timeline
	if err := t.unlocked(callTimeout, func(ctx context.Context) (err error) {
		history, err = t.broker.Timeline(ctx, src.id, t.st.Lineage)
		return err
	}); err != nil {
		return err
	}
	q := src.inquire(src.id, history, t.st.Tail, t.end.Start)
	t.mu.Unlock()
	reply, err := t.call(Message{Feed: t.id, Parts: q.parts}, callTimeout)
	t.mu.Lock()
	t.heard(reply.End, err)
	if err != nil {
		return err
	}
	if !src.inherit(&q, &reply) {
		return errUnjudged
	}
	src.dated = false
	return nil
}
