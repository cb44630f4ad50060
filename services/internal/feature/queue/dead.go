package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file has a lane's work on dead letters: storing them, and on the lane of the letters'
// shard also listing, redriving and discarding them.

const (
	// retryLetters is the pause after a failure to store dead letters.
	retryLetters = 500 * time.Millisecond
	// retryOversized is how long the other dying records go ahead of one whose letter was too large.
	retryOversized = time.Minute
)

// storeLetters moves the dying records to the dead-letter stream whenever it is woken, until the lane ends.
func (l *lane) storeLetters(ctx context.Context, wake chan struct{}) {
	search := &letterSearch{lane: l}
	l.mu.Lock()
	if len(l.machine.dying) > 0 { // An earlier lane has left them.
		search.suspect()
	}
	l.mu.Unlock()
	oversized := oversizedLetters{}
	var appended appendedLetters // They are kept after a failure, so that a retry does not repeat them.
	store := func(ctx context.Context) (err error) {
		if len(appended.offsets) == 0 {
			appended, err = l.appendSomeLetters(ctx, search, oversized)
		}
		if len(appended.offsets) > 0 {
			err = l.markDead(ctx, &appended)
		}
		if err == nil || ctx.Err() != nil {
			return nil
		}
		l.service.metrics.failedLetters.Inc()
		return fmt.Errorf("storing the dead letters of %s: %w", l.queue, err)
	}
	// No pass ends the job.
	_ = job.Periodic{Name: job.DeadLetters, Pass: store, Delay: job.UntilWoken, Wake: wake, Retry: job.Constant(retryLetters)}.Run(ctx)
}

// appendedLetters are dying records whose letters may not be in the bucket yet.
type appendedLetters struct {
	shard   meta.ShardID // It is zero if none of the records needed a letter.
	offsets []meta.Offset
	removed uint64 // How many of them compaction has removed.
}

// oversizedLetters has the time of the next attempt for each dying record whose letter exceeds the largest batch that
// the logs take. Such a record stays unfinished, so retention keeps it.
type oversizedLetters map[meta.Offset]time.Time

// nextDying returns the dying records whose letters are to be stored now.
func (l *lane) nextDying(oversized oversizedLetters) (dying []slot) {
	maps.DeleteFunc(oversized, func(_ meta.Offset, retry time.Time) bool { return time.Now().After(retry) })
	l.mu.Lock()
	defer l.mu.Unlock()
	most := MaxRecords
	if l.overQuota { // A single letter may still fit.
		most = 1
	}
	for _, offset := range l.machine.dying {
		if len(dying) == most {
			break
		}
		if _, waits := oversized[offset]; !waits {
			dying = append(dying, *l.machine.slots[offset])
		}
	}
	return dying
}

// appendSomeLetters appends about a page of dying records to the dead-letter stream.
func (l *lane) appendSomeLetters(ctx context.Context, search *letterSearch, oversized oversizedLetters) (out appendedLetters, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	dying := l.nextDying(oversized)
	var letters []Letter
	var p page
	var removed uint64
	for i, space := 0, pageBytes; i < len(dying); i++ {
		s := &dying[i]
		if space > 0 && !p.covers(s.offset) {
			if p, err = l.service.read(ctx, l.queue, l.id, s.offset, 1); isTrimmed(err) {
				return out, l.noteTrim(s.offset, err)
			}
		}
		if space <= 0 || err != nil {
			dying = dying[:i]
			break
		}
		if found, _ := p.find(s.offset); found == nil {
			removed++
		} else if !l.purged(&found.Record) {
			if i > 0 && found.Size() > pageBytes { // A large letter goes alone, so that its refusal concerns no other.
				dying = dying[:i]
				break
			}
			letter := *found
			letter.Attempts, letter.Reason = s.failures&^rejected, s.explain()
			letters, space = append(letters, letter), space-letter.Size()
		}
	}
	if len(dying) == 0 {
		return out, err
	}
	stored, err := search.stored(ctx, letters)
	if err != nil {
		return out, err
	}
	if len(stored.offsets) > 0 {
		return stored, nil
	}
	refund, err := l.charge(ctx, letters)
	if err != nil {
		return out, err
	}
	// The steps above can wait, and work without the leadership. A successor stores the same letters.
	if _, err := l.confirm(ctx); err != nil {
		refund()
		return out, err
	}
	out.shard, err = l.service.appendLetters(ctx, l.queue, lettersShard, letters)
	if errors.Is(err, batch.ErrTooLarge) {
		refund()
		oversized[dying[0].offset] = time.Now().Add(retryOversized)
		l.noteTooLarge(dying[0].offset)
		return out, fmt.Errorf("the job at offset %d of shard %d stays unfinished: %w", dying[0].offset, l.id.Shard, err)
	}
	if err != nil {
		search.suspect()
		refund()
		return out, err
	}
	l.service.metrics.letters.WithLabelValues("stored").Add(float64(len(letters)))
	out.removed = removed
	for i := range dying {
		out.offsets = append(out.offsets, dying[i].offset)
	}
	return out, nil
}

// noteTooLarge makes the status of a dying record say that it fits no dead letter.
func (l *lane) noteTooLarge(offset meta.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.machine.slots.inState(offset, dying); s != nil {
		s.tooLarge = true
	}
}

// charge counts new dead letters toward the quota of their namespace. If it refuses them, their records
// stay in the shard, and no worker waits for them.
func (l *lane) charge(ctx context.Context, letters []Letter) (refund func(), err error) {
	bytes := 0
	for i := range letters {
		bytes += letters[i].Bytes() + len(letters[i].Reason) + len(letterHeader)
	}
	refund, err = l.service.host.Charge(ctx, l.queue, bytes)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.overQuota = err != nil
	l.notify()
	return refund, err
}

// markDead waits until letters are in the bucket, lets the machine mark their records done, and
// empties a.
func (l *lane) markDead(ctx context.Context, a *appendedLetters) error {
	if err := l.service.archiveLetters(ctx, l.queue, a.shard); err != nil && !isGone(err) {
		return fmt.Errorf("waiting until they are in the bucket: %w", err)
	}
	l.mu.Lock()
	defer l.unlock()
	for _, offset := range a.offsets {
		l.machine.letterStored(offset)
	}
	if a.removed > 0 {
		l.machine.countRemoved(a.removed)
	}
	a.offsets = nil
	return nil
}

// explain returns the reason of a dying record.
func (s *slot) explain() string {
	if s.failures&rejected != 0 {
		return cmp.Or(s.reason, "rejected")
	}
	return cmp.Or(s.reason, fmt.Sprintf("attempt %d failed", s.failures))
}

// appendLetters appends to one shard of a queue's internal stream. It returns that shard, or zero
// if there are no letters.
func (s *Service) appendLetters(ctx context.Context, q Ref, shard uint32, letters []Letter) (id meta.ShardID, err error) {
	for len(letters) > 0 {
		if id, err = s.host.DeadLetters(ctx, q, true); err != nil {
			return id, err
		}
		id.Shard = shard
		n, err := s.appendBatch(ctx, q, id, letters)
		if errors.Is(err, batch.ErrTooLarge) && letters[0].referenced {
			// It remains a reference, so that it does not hold up the other letters.
			reference := letters[0]
			reference.Omitted = true
			n, err = s.appendBatch(ctx, q, id, []Letter{reference})
		}
		if err != nil {
			return id, err
		}
		letters = letters[n:]
	}
	return id, nil
}

// appendBatch appends as many of the letters as suit one batch, and returns their number.
func (s *Service) appendBatch(ctx context.Context, q Ref, id meta.ShardID, letters []Letter) (int, error) {
	data, n, err := encodeLetters(&s.codec, letters)
	if err != nil {
		return 0, err
	}
	_, err = Ask(ctx, s.host.Route, q, id, AppendRequest{Batch: data})
	return n, err
}

// archiveLetters waits until the letters of an internal shard are in the bucket. Shards are archived
// independently, so a restore could otherwise find a record done in one and missing from the next.
func (s *Service) archiveLetters(ctx context.Context, q Ref, id meta.ShardID) error {
	if id == (meta.ShardID{}) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := Ask(ctx, s.host.Route, q, id, ArchiveRequest{})
	return err
}

// nextUnfinished returns the first offset from an offset on that is not done.
func (st *State) nextUnfinished(from meta.Offset) meta.Offset {
	from = max(from, st.Start, st.Position.Offset)
	if r := rangeAt(st.Position.Queue.Ranges, from); r.Failures == entry.Done {
		return r.Next
	}
	return from
}

// list returns about a page of the letters between two ids, and the id at which to continue.
func (l *lane) list(ctx context.Context, st *State, from, until meta.Offset, limit int) (letters []Letter, next meta.Offset, err error) {
	var p page
	until, space := min(until, st.Tail), pageBytes
	for next = st.nextUnfinished(from); next < until && len(letters) < limit && space > 0; next = st.nextUnfinished(next) {
		if !p.covers(next) {
			if p, err = l.service.read(ctx, l.queue, l.id, next, int(min(until-next, MaxRecords))*1024); err != nil {
				return nil, 0, err
			}
		}
		var found *Letter
		if found, next = p.find(next); found != nil && !l.purged(&found.Record) {
			letters, space = append(letters, *found), space-found.Size()
		}
	}
	return letters, next, nil
}

// listLetters implements [ListLettersRequest]. It takes its turn, so it sees no redrive half done.
func (l *lane) listLetters(ctx context.Context, r ListLettersRequest) (ListLettersResult, error) {
	if err := l.takeTurn(ctx); err != nil {
		return ListLettersResult{}, err
	}
	defer l.endTurn()
	st, err := l.confirm(ctx)
	if err != nil {
		return ListLettersResult{}, err
	}
	letters, next, err := l.list(ctx, &st, r.From, r.Until, r.Limit)
	return ListLettersResult{Letters: letters, Next: next}, err
}

// resolve implements [ResolveRequest].
func (l *lane) resolve(ctx context.Context, request ResolveRequest) (Reply[ResolveResult], error) {
	reply, err := l.resolveInTurn(ctx, request)
	listed, ok := errors.AsType[*stillListed](err)
	if !ok {
		return reply, err
	}
	// A caller who repeated the request would run the jobs twice. The next leader counts these letters as discarded.
	removal := ResolveRequest{Resolution: Discard, IDs: request.IDs, From: request.From, Until: reply.Result.Next}
	removed, failed := Ask(ctx, l.service.host.Route, l.queue, l.id, removal)
	if failed != nil || removed.Missing {
		return Reply[ResolveResult]{}, listed.error
	}
	return reply, nil
}

// stillListed says that letters were redriven, and that the lane's term ended before it could remove them from the list.
type stillListed struct{ error }

// resolveInTurn runs one call at a time, so two callers never redrive the same letter.
func (l *lane) resolveInTurn(ctx context.Context, request ResolveRequest) (reply Reply[ResolveResult], err error) {
	if err := l.takeTurn(ctx); err != nil {
		return reply, err
	}
	defer l.endTurn()
	st, err := l.confirm(ctx)
	if err != nil {
		return reply, err
	}
	var chosen []entry.Range
	for _, id := range slices.Compact(slices.Sorted(slices.Values(request.IDs))) {
		if id >= st.Tail || st.nextUnfinished(id) != id {
			reply.Missing = true
			reply.Result.Next = id
			return reply, nil
		}
		if last := len(chosen) - 1; last >= 0 && chosen[last].Next == id {
			chosen[last].Next++
		} else {
			chosen = append(chosen, entry.Range{First: id, Next: id + 1, Failures: entry.Done})
		}
	}
	if reply.Result.Next = min(request.Until, st.Tail); len(request.IDs) == 0 && request.From < reply.Result.Next {
		chosen = []entry.Range{{First: request.From, Next: reply.Result.Next, Failures: entry.Done}}
	}
	event := "discarded"
	if request.Resolution == Redrive {
		event = "redriven"
		if err := l.redrive(ctx, &st, chosen, len(request.IDs) == 0); err != nil {
			return reply, meta.Errorf(meta.ErrUnknown, "%s: some dead letters may have been redriven, and are still listed: %v", l.queue, err)
		}
	}
	if len(chosen) == 0 {
		return reply, nil
	}
	for _, r := range chosen {
		reply.Result.Count += st.Position.Unfinished(max(r.First, st.Start), r.Next)
		reply.Result.Next = r.Next
	}
	// The letters are gone from the list only after the redriven shard has them.
	if err := l.shard.Store(ctx, st.Term, &entry.QueuePayload{Group: l.queue.Group, Ranges: chosen}); err != nil {
		unknown := meta.Errorf(meta.ErrUnknown, "%s: the dead letters may have been %s: %v", l.queue, event, err)
		_, moved := errors.AsType[*meta.NotLeader](err)
		if request.Resolution == Redrive && (moved || errors.Is(err, replica.ErrQueueChanged)) {
			return reply, &stillListed{unknown}
		}
		return Reply[ResolveResult]{}, unknown
	}
	l.service.metrics.letters.WithLabelValues(event).Add(float64(reply.Result.Count))
	return reply, nil
}

// redrive appends the letters in the ranges to the redriven shard, and waits until they are in the
// bucket. With onePage, it shortens the only range to the first page of letters.
func (l *lane) redrive(ctx context.Context, st *State, ranges []entry.Range, onePage bool) error {
	var target meta.ShardID
	for i := range ranges {
		for r, from := &ranges[i], ranges[i].First; from < r.Next; {
			letters, next, err := l.list(ctx, st, from, r.Next, MaxRecords)
			if err == nil && len(letters) > 0 {
				target, err = l.service.appendLetters(ctx, l.queue, redrivenShard, letters)
			}
			if err != nil {
				return err
			}
			if from = next; onePage {
				r.Next = min(r.Next, next)
			}
		}
	}
	return l.service.archiveLetters(ctx, l.queue, target)
}
