package queue

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file keeps the order of keys in a stream that has gained shards. A key may then have its older records in
// another shard, so the cursor of an ordered queue waits until the older records of those shards are finished.
//
// A record only waits for records with an earlier append time, so two shards never wait for each other.
// The cursor is no proof that a growth was passed: a reset or a restore can place it, and it also moves while the queue
// is not ordered. A new leader therefore looks at the other shards again.

// growthPause is the time between two looks at the other shards.
const growthPause = 250 * time.Millisecond

// Growth is one addition of shards to a stream.
type Growth struct {
	Time meta.Micros
	// Settled is the time until which producers may still use the former number of shards.
	Settled       meta.Micros
	Before, After uint32 // The numbers of shards.
}

// precondition says that some shards must have finished the records that were appended before a time.
type precondition struct {
	shards uint32 // The shards below this number are meant.
	before meta.Micros
}

// preconditionOf returns what a record with a key waits for. It is zero if there is nothing.
func preconditionOf(growths []Growth, shard uint32, appended meta.Micros) (p precondition) {
	for _, g := range growths {
		switch {
		case shard >= g.Before && shard < g.After: // The clock of this shard may be behind the time of the growth.
			p = precondition{shards: g.Before, before: max(p.before, g.Time, min(appended, g.Settled))}
		case shard < g.Before && appended >= g.Time && g.After%g.Before != 0: // Keys have also moved between old shards.
			p = precondition{shards: g.Before, before: max(p.before, g.Time)}
		}
	}
	return p
}

// growths returns those that concern the order of the lane's records.
func (l *lane) growths(ctx context.Context) ([]Growth, error) {
	if !l.machine.ordered || l.machine.internal { // Neither field ever changes.
		return nil, nil
	}
	return l.service.host.Growths(ctx, l.id)
}

// metKey identifies the preconditions of a lane that were met. A reset or a restore makes them open again.
type metKey struct {
	lane       laneKey
	lineage    meta.Lineage
	generation meta.LSN
	shards     uint32
}

func (l *lane) metKey(p precondition) metKey {
	term := l.machine.term
	return metKey{laneKey{l.id, l.queue.Group}, term.Lineage, term.Generation, p.shards}
}

// unmetPrecondition returns what must be checked before the record that peek has returned is admitted, or zero.
// l.mu is held.
func (l *lane) unmetPrecondition(growths []Growth, r *Record) precondition {
	if len(growths) == 0 || len(r.Key) == 0 || !l.machine.atCursor() {
		return precondition{}
	}
	p := preconditionOf(growths, l.id.Shard, r.AppendTime)
	if met, _ := l.service.met.Keep(l.metKey(p)); met >= p.before {
		return precondition{}
	}
	return p
}

// checkPrecondition looks at the other shards. If one of them is behind or does not answer, the cursor pauses.
func (l *lane) checkPrecondition(ctx context.Context, p precondition) error {
	finished, err := l.finishedBefore(ctx, p)
	l.mu.Lock()
	defer l.unlock()
	if err == nil && finished >= p.before {
		l.service.met.Put(l.metKey(p), finished)
		return nil
	}
	l.machine.pauseCursor(l.now() + micros(growthPause))
	return err
}

// finishedBefore returns an append time before which the other shards of a precondition have no unfinished record,
// or 0 if it cannot tell.
// Records that wait for their due time do not count, because they have not joined their keys.
func (l *lane) finishedBefore(ctx context.Context, p precondition) (meta.Micros, error) {
	ctx, cancel := context.WithTimeout(ctx, shardTimeout/2)
	defer cancel()
	var others []meta.ShardID
	for n := range p.shards {
		if n != l.id.Shard {
			others = append(others, l.queue.shard(n))
		}
	}
	finished := max(p.before, meta.MicrosOf(time.Now()))
	for i, r := range l.service.statuses(ctx, l.queue, others...) {
		if r.err != nil {
			return 0, r.err
		}
		if r.Result.Next >= r.Result.Tail {
			continue
		}
		oldest, err := l.service.Find(ctx, l.queue, others[i], r.Result.Next, Search{})
		if err != nil {
			return 0, err
		}
		if oldest == nil { // The rest is aborted, or waits for the end of a transaction. It may have older records.
			return 0, nil
		}
		finished = min(finished, oldest.AppendTime)
		if finished < p.before {
			break
		}
	}
	return finished, nil
}

// pauseCursor stops the delivery of new records until a time.
func (m *machine) pauseCursor(until meta.Micros) { m.cursorPause = until }

// cursorEnd returns the offset up to which the cursor may move.
func (m *machine) cursorEnd(now meta.Micros, tail meta.Offset) meta.Offset {
	if now < m.cursorPause {
		return min(m.cursor, tail)
	}
	return tail
}
