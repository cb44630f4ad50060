package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/replica"
)

// Append gives a shard's leader one batch and returns once it is under way; done
// is called once with the outcome, in the order of the calls, and must not block.
// Append itself waits for leadership and for room in the log, until ctx's
// deadline. If it returns an error, nothing was applied and done is not called.
func (b *Broker) Append(ctx context.Context, id meta.ShardID, a Append, done func(Result, error)) error {
	if err := b.checkBatchSize(id, int64(len(a.Batch))); err != nil {
		return err
	}
	size, level, began := len(a.Batch), a.Level, b.events.latency.now()
	if err := b.terms.await(ctx, id, &a); err != nil {
		return err
	}
	if info, err := batch.Parse(a.Batch); err == nil && info.Producer.Sequence == 0 && b.opts.Catalog.Enabled(catalog.FeatureSteadyLoad) {
		a.verified, _ = b.wallClock.VerifiedTime() // It is 0 after an error.
	}
	s, room := b.admitNow(id, a.Via, a.logBytes())
	if s == nil {
		var err error
		if s, room, err = b.admit(ctx, id, a); err != nil {
			return err
		}
	}
	defer room.release() // by then the log counts the write itself
	credit, pool, data := room.credit, a.Pool, a.Batch
	s.proposeBatch(&a, &replica.Propose{
		Kind: a.kind(), Bytes: a.Batch, Note: a.Note, Relaxed: a.Relaxed, Follows: a.Follows, Transactional: a.Transactional, Begin: a.Begin,
		ExpectedOffset: a.ExpectedOffset, FenceToken: a.FenceToken, Level: a.Level, VerifiedTime: a.verified,
		NotBefore: a.NotBefore, NoteEviction: a.Relaxed && b.opts.Catalog.Enabled(catalog.FeatureSteadyLoad),
	}, func(r replica.Answer) {
		b.credit.Release(credit)
		if r.Err != nil {
			b.events.refused(r.Err)
			done(Result{}, &Failure{Err: b.named(r.Err), Unknown: r.Applied != replica.AppliedNo})
			return
		}
		if r.Settled && s.others == nil && pool != nil { // else it may be among the recent entries
			pool.Put(data)
		}
		b.traffic.appended.Add(uint64(size))
		b.events.latency.observe(level, began)
		b.events.appended(size, int64(r.Next-r.First), r.Duplicate)
		if !r.Duplicate {
			b.events.meters.appended(id.Stream, int64(r.Next-r.First), int64(size))
		}
		done(Result{
			First: r.First, Next: r.Next, Time: r.Time, Start: r.Start, Tail: r.Tail, Lineage: s.row.Lineage,
			Duplicate: r.Duplicate, OffsetUnknown: r.OffsetUnknown, Closed: r.Closed, WriterSeq: r.WriterSeq,
		}, nil)
	})
	return nil
}

// checkBatchSize refuses a batch that some broker's log may never have space for. It would block its shard.
func (b *Broker) checkBatchSize(id meta.ShardID, size int64) error {
	always := int64(batch.MaxBatch)
	if id.Stream.Internal() { // Every log takes [entry.MaxPayload], which is larger still.
		always += queue.LetterOverhead
	}
	if size <= always {
		return nil
	}
	if limit := max(always, b.credit.LargestWrite()-1<<10); size > limit {
		return meta.Errorf(meta.ErrInvalid, "%w: it has %d bytes, and the smallest log takes %d: "+
			"give every broker a --wal-budget of at least 512MiB and the default --wal-file-size",
			batch.ErrTooLarge, size, limit)
	}
	return nil
}

// proposeBatch is [shard.propose] with the guard and the memory of an append.
func (s *shard) proposeBatch(a *Append, p *replica.Propose, done func(replica.Answer)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.Resume {
		p.Inherited = s.inherited
	}
	if a.Guard != nil {
		if err := a.Guard(); err != nil {
			done(replica.Answer{Err: err})
			return
		}
	}
	if p.Level != replica.None && s.config().AckArchive && !p.Transactional { // A transaction waits at its commit.
		p.Level = replica.Archive
	}
	if a.Memory == nil || s.others != nil { // The recent entries hold the memory of a replicated shard.
		s.proposeLocked(p, a.Pool, a.Memory, done)
		return
	}
	memory := a.Memory.Hold()
	s.proposeLocked(p, nil, nil, func(r replica.Answer) {
		if r.Err == nil && r.Settled && s.others == nil { // Otherwise the log may still read it.
			memory.Release()
		}
		done(r)
	})
}

// room is what a batch was admitted with.
type room struct {
	release func() // of this broker's log
	credit  int64  // bytes booked with the other copies
}

// admitNow takes room for a batch, here and with the other copies, if the shard is led here
// and nothing has to be waited for. Else the shard is nil.
func (b *Broker) admitNow(id meta.ShardID, via *Shortcut, bytes int64) (s *shard, _ room) {
	if s = b.serving(id, via); s == nil || b.closing.Load() {
		return nil, room{}
	}
	if b.archiver.Gate().Holds(&s.archive) {
		return nil, room{}
	}
	own := b.log.TryReserve(bytes + entry.HeaderSize)
	if own == nil {
		return nil, room{}
	}
	credit, wait := s.share(bytes)
	if wait != nil {
		own()
		return nil, room{}
	}
	return s, room{own, credit}
}

// admit is admitNow that waits for leadership and for room.
func (b *Broker) admit(ctx context.Context, id meta.ShardID, a Append) (s *shard, _ room, err error) {
	if a.NoWait {
		return nil, room{}, ErrWouldWait
	}
	find := b.shardForClient
	if a.Admitted {
		find = b.shard
	}
	if s, err = find(ctx, id); err != nil {
		return nil, room{}, err
	}
	if a.Patience != nil {
		patient, cancel := a.Patience(ctx)
		defer cancel()
		ctx = patient
	}
	if err := s.lead(ctx); err != nil {
		return nil, room{}, err
	}
	if limit := s.throttleLimit(&a); limit > 0 {
		limited, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		ctx = limited
	}
	r, err := s.awaitRoom(ctx, a.logBytes())
	if err != nil {
		return nil, room{}, fmt.Errorf("stream %s: %w", id.Stream, err)
	}
	return s, r, nil
}

// throttleLimit is how long an append waits for space before it is answered with the reason;
// 0 leaves that to the caller. A session has no deadline, so its producer would reach its own
// timeout without having heard a reason. An idempotent producer safely sends the batch again.
func (s *shard) throttleLimit(a *Append) time.Duration {
	if a.Via == nil {
		return 0
	}
	if info, err := batch.Parse(a.Batch); err != nil || info.Producer.ID < 0 {
		return 0
	}
	return s.b.archiver.Gate().Patience(&s.archive)
}
