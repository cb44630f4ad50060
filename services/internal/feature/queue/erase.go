package queue

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file erases the dead letters of a feed's purged sources. They are hidden from the moment of the purge. But a log
// can lose only its oldest records, so all other letters are appended again, and get new ids, before it is trimmed.

// LettersEnd returns the offset after the last dead letter that a queue has had.
func (s *Service) LettersEnd(ctx context.Context, q Ref) (meta.Offset, error) {
	_, status, err := s.internalStatus(ctx, q, 0)
	return status[lettersShard].Tail, err
}

// EraseLetters removes the dead letters of purged sources, also those that were discarded and are not trimmed yet.
// It reports whether there were any. If so, a trim may still be outstanding, which a later call repeats.
func (s *Service) EraseLetters(ctx context.Context, q Ref) (found bool, _ error) {
	id, status, err := s.internalStatus(ctx, q, 0)
	if err != nil {
		return false, err
	}
	end, err := s.purgedEnd(ctx, q, id, status[lettersShard])
	if end == 0 || err != nil {
		return false, err
	}
	// This ends the segment of the purged letters, so the moved ones do not keep it in the bucket.
	if err := s.archiveLetters(ctx, q, id); err != nil {
		return true, err
	}
	if _, status, err = s.internalStatus(ctx, q, 0); err != nil {
		return true, err
	}
	c := EraseRequest{From: status[lettersShard].Position, Until: status[lettersShard].Tail}
	if end <= c.From { // Only the trim is missing.
		c.Until = c.From
	}
	for {
		reply, err := Ask(ctx, s.host.Route, q, id, c)
		if err != nil {
			return true, err
		}
		if reply.Missing {
			return true, errReopen
		}
		if c.From = reply.Result; c.From >= c.Until {
			return true, nil
		}
	}
}

// HasPurgedRedriven reports whether a redriven job of a purged source is still stored. It first trims the finished
// ones, which would otherwise be kept for a restore.
func (s *Service) HasPurgedRedriven(ctx context.Context, q Ref) (bool, error) {
	id, status, err := s.internalStatus(ctx, q, 0)
	if err != nil {
		return false, err
	}
	id.Shard = redrivenShard
	end, err := s.purgedEnd(ctx, q, id, status[redrivenShard])
	if end == 0 || err != nil {
		return false, err
	}
	if status[redrivenShard].Position == status[redrivenShard].Start { // Nothing can be trimmed, so the shard need not wake.
		return true, nil
	}
	if _, err := Ask(ctx, s.host.Route, q, id, EraseRequest{}); err != nil { // With an empty range, it only trims.
		return true, err
	}
	_, status, err = s.internalStatus(ctx, q, 0)
	return end > status[redrivenShard].Start, err
}

// purgedEnd returns the offset after the last letter of a purged source in the shard, or 0.
func (s *Service) purgedEnd(ctx context.Context, q Ref, id meta.ShardID, status ShardStatus) (end meta.Offset, _ error) {
	for from := status.Start; from < status.Tail; {
		reply, err := Ask(ctx, s.host.Route, q, id, FindPurgedRequest{From: from})
		if err != nil {
			return 0, err
		}
		end = max(end, reply.Result.End)
		from = reply.Result.Next
	}
	return end, nil
}

// findPurged implements [FindPurgedRequest] for one page.
func (s *Service) findPurged(ctx context.Context, c *Call, from meta.Offset) (FindPurgedResult, error) {
	feed, err := s.host.Feed(ctx, c.Queue)
	if err != nil {
		return FindPurgedResult{}, err
	}
	st, err := s.host.Peek(ctx, c.Shard, c.Queue.Group)
	if err != nil {
		return FindPurgedResult{}, err
	}
	from = max(from, st.Start)
	if feed == nil || from >= st.Tail {
		return FindPurgedResult{Next: meta.MaxOffset}, nil
	}
	p, err := s.read(ctx, c.Queue, c.Shard, from, pageBytes)
	found := FindPurgedResult{Next: p.next}
	for i := range p.letters {
		if feed.Purged(&p.letters[i].Record.Record) {
			found.End = p.letters[i].ID + 1
		}
	}
	return found, err
}

// erase implements [EraseRequest]. After a failure, a letter may exist twice.
func (l *lane) erase(ctx context.Context, from, until meta.Offset) (next meta.Offset, _ error) {
	if err := l.takeTurn(ctx); err != nil {
		return 0, err
	}
	defer l.endTurn()
	// A caller who gives up must not leave a page of letters in both places.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer cancel()
	st, err := l.confirm(ctx)
	if err != nil {
		return 0, err
	}
	if until = min(until, st.Tail); from >= until {
		return meta.MaxOffset, l.trimErased(ctx)
	}
	kept, next, err := l.list(ctx, &st, from, until, MaxRecords)
	if err != nil {
		return 0, err
	}
	next = min(next, until)
	for i := range kept {
		kept[i].moved = true
	}
	// Both copies are in one log, so a restore that has the removal also has the new copy.
	if _, err := l.service.appendLetters(ctx, l.queue, lettersShard, kept); err != nil {
		return 0, err
	}
	removal := &entry.QueuePayload{Group: l.queue.Group, Ranges: []entry.Range{{First: from, Next: next, Failures: entry.Done}}}
	if err := l.shard.Store(ctx, st.Term, removal); err != nil {
		return 0, err
	}
	erased := st.Position.Unfinished(max(from, st.Start), next) - uint64(len(kept))
	l.service.metrics.letters.WithLabelValues("erased").Add(float64(erased))
	if next < until {
		return next, nil
	}
	return next, l.trimErased(ctx)
}

func (l *lane) trimErased(ctx context.Context) error {
	st, _, err := l.shard.State(l.queue.Group)
	if err != nil {
		return err
	}
	if st.Position.Offset <= st.Start {
		return nil
	}
	return l.service.host.Trim(ctx, l.id, st.Position.Offset)
}
