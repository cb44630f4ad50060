package feed

import (
	"context"
	"maps"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// This file has the part of a route that moves the positions of its sources once their copies are archived.

const (
	// checkpointEvery is the time between two rounds. All brokers have them at the same moments, and so share an upload.
	checkpointEvery = 30 * time.Second
	// activeRounds is how many rounds pass between the checkpoints of a source that keeps getting records.
	activeRounds = 2
	// With a shorter retention, every round has one. Copies that are removed before their checkpoint are repeated
	// after a failover.
	shortRetention = 5 * time.Minute
	// retireEvery is the time between two checkpoints for sources that are about to hibernate. These also have common moments.
	retireEvery = 3 * time.Second
	// hurriedSpacing is the least time between two checkpoints that a client waits for.
	hurriedSpacing = 500 * time.Millisecond
)

// runCheckpoints runs until a round finds the route without sources.
func (r *route) runCheckpoints() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for wake, next, round := r.checkpoints, nextMultiple(checkpointEvery), false; (!round || len(r.sources) > 0) && r.ctx.Err() == nil; {
		r.mu.Unlock()
		awaited := false
		select {
		case <-wake:
			awaited = true
		case <-time.After(min(time.Until(next), time.Until(nextMultiple(retireEvery)))):
		case <-r.ctx.Done():
		}
		if round = !time.Now().Before(next); round {
			next = nextMultiple(checkpointEvery)
		}
		if r.retiring.Swap(false) || round || awaited {
			r.checkpoint(round)
		}
		if awaited {
			job.Sleep(r.ctx, hurriedSpacing)
		}
		r.mu.Lock()
	}
	// An old tail is a valid floor, but would make the feed's leader read all that has followed it.
	r.sources, r.checkpoints, r.end, r.err, r.failures = nil, nil, End{}, nil, 0
}

func nextMultiple(d time.Duration) time.Time {
	now := time.Now()
	return now.Add(d - time.Duration(now.UnixNano())%d)
}

// checkpoint has the feed archived, and then lets the sources that are due store their positions.
func (r *route) checkpoint(round bool) {
	marks, unarchived := r.dueMarks(round, round && r.expiresSoon())
	var reply Reply
	if unarchived {
		var err error
		if reply, err = r.call(Message{Feed: r.id, Archive: true}, readTimeout); err != nil {
			return // Copying goes on without the bucket, and the next round tries again.
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.heard(reply.End, nil)
	for src, m := range marks {
		src.checkpoint(m, reply.End)
		src.rounds, src.due, src.changed = 0, false, true
		if src.state == waiting || src.state == parked && src.unstored {
			src.cold = true
			r.enqueue(src)
		}
	}
}

// expiresSoon reports whether the feed's retention is short, or is not known.
func (r *route) expiresSoon() bool {
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	limits, settle, err := r.cluster.Admit(ctx, r.id, 0)
	if err != nil {
		return true
	}
	settle(0)
	return limits.Retention != 0 && limits.Retention < shortRetention
}

// dueMarks returns how far the sources have got that need a checkpoint, and whether any is beyond its position.
// With all, every source needs one.
func (r *route) dueMarks(round, all bool) (marks map[*source]mark, unarchived bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	marks = map[*source]mark{}
	for _, src := range r.sources {
		if round {
			src.rounds++
			src.idle, src.active = src.idle || !src.active, false
		}
		if src.due || all || round && (src.idle || src.rounds >= activeRounds) {
			marks[src], unarchived = src.copied, unarchived || src.copied.next > src.Next
		}
	}
	return marks, unarchived
}

// hurry gives a source a checkpoint soon, if its hibernation waits for that. r.mu is held.
func (r *route) hurry(src *source) {
	if src.retired != nil && src.state == waiting {
		src.due, src.idle = true, true
		r.retiring.Store(true)
	}
}

// Checkpoint waits until this broker's sources have stored what they have copied to a feed's shard. After that,
// trimming those copies cannot make them repeat. For a source's shard, it is [Service.AwaitCopies] of all records.
func (s *Service) Checkpoint(ctx context.Context, id meta.ShardID) error {
	f := s.find(id)
	if f == nil {
		return s.AwaitCopies(ctx, id, meta.MaxOffset)
	}
	r, pending := &f.routes[id.Shard], map[*source]meta.Offset{}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, src := range r.sources {
		pending[src] = src.tail
	}
	for {
		maps.DeleteFunc(pending, func(src *source, tail meta.Offset) bool {
			if src.copied.next > src.Next || src.state == waiting || src.state == parked { // Otherwise an earlier leader may have copied more.
				tail = min(tail, src.copied.next)
			}
			pending[src] = tail
			stored := r.sources[src.id] != src || src.deleted || src.Next >= tail && !src.unstored
			src.due = src.due || !stored
			return stored
		})
		if len(pending) == 0 || ctx.Err() != nil {
			return context.Cause(ctx)
		}
		job.Notify(r.checkpoints)
		r.mu.Unlock()
		job.Sleep(ctx, hurriedSpacing/10)
		r.mu.Lock()
	}
}
