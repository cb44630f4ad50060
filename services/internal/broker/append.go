package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// Append gives one batch to a shard's leader, and returns once the batch is on its way to the logs.
// Every batch enters a shard here. Append waits as [Admission] allows.
//
// If Append returns an error, nothing was applied and done is not called. Otherwise done is called
// once with the outcome. Stored batches are answered in the order of the calls, but a refusal or a duplicate
// may be overtaken. Done runs under the shard's lock and must not block.
func (b *Broker) Append(ctx context.Context, id meta.ShardID, a Append, done func(Result, error)) error {
	// 1. Refuse a batch that can never fit.
	if err := b.checkBatchSize(id, int64(len(a.Batch))); err != nil {
		return err
	}
	op := appendOp{b: b, id: id, request: a, began: b.events.latency.now()}

	// 2. Wait while a term holds the shard's appends back.
	if err := b.terms.await(ctx, id, &op.request.Admission); err != nil {
		return err
	}

	// 3. Read the time by which a new producer may evict expired ones.
	op.verifyTime()

	// 4. Lead the shard, and reserve space in the logs. Most appends have both at once.
	if !op.tryAdmit() {
		if err := op.awaitAdmission(ctx); err != nil {
			return err
		}
	}
	defer op.space.release() // After the next step, the log counts the write itself.

	// 5. Propose the batch to the replica, which checks it and sends it to the logs.
	// 6. Answer when it is stored at its level, or refused. That is usually after Append has returned.
	proposal := op.proposal()
	op.shard.proposeBatch(&op.request, &proposal, op.pending(done).answer)
	return nil
}

// appendOp is the state of one call of [Broker.Append], up to its proposal. It stays on the
// caller's stack, so no step may keep a pointer to it.
type appendOp struct {
	b       *Broker
	id      meta.ShardID
	request Append
	began   time.Duration // By the clock of [appendLatency].

	// verified is set by step 3; see [replica.Propose.VerifiedTime].
	verified meta.Micros
	// shard and space are set by step 4.
	shard *shard
	space reservation
}

// verifyTime reads the verified time for the first batch of a producer. Later batches add no
// producer to the shard, so they need to evict none.
func (op *appendOp) verifyTime() {
	info, err := batch.Parse(op.request.Batch)
	if err != nil {
		return // A note may come without a batch.
	}
	if info.Producer.Sequence == 0 {
		op.verified, _ = op.b.wallClock.VerifiedTime() // It is 0 after an error.
	}
}

// tryAdmit admits the append if this broker leads the shard and the logs have space now.
func (op *appendOp) tryAdmit() bool {
	s := op.b.serving(op.id, op.request.Admission.Via)
	if s == nil || op.b.closing.Load() {
		return false
	}
	space, ok := s.tryReserve(op.logBytes())
	if !ok {
		return false
	}
	op.shard = s
	op.space = space
	return true
}

// awaitAdmission opens the shard, and then waits for its leadership and for space in the logs.
func (op *appendOp) awaitAdmission(ctx context.Context) error {
	admission := &op.request.Admission
	if admission.NoWait {
		return ErrWouldWait
	}
	find := op.b.shardForClient
	if admission.Admitted {
		find = op.b.shard
	}
	s, err := find(ctx, op.id)
	if err != nil {
		return err
	}
	if admission.Patience != nil {
		patient, cancel := admission.Patience(ctx)
		defer cancel()
		ctx = patient
	}
	if err := s.lead(ctx); err != nil {
		return err
	}
	if limit := op.throttleLimit(s); limit > 0 {
		limited, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		ctx = limited
	}
	space, err := s.awaitSpace(ctx, op.logBytes())
	if err != nil {
		return fmt.Errorf("stream %s: %w", op.id.Stream, err)
	}
	op.shard = s
	op.space = space
	return nil
}

// throttleLimit is how long the append waits for space before it is answered with the reason;
// 0 leaves that to the caller. A session has no deadline, so its producer would reach its own
// timeout without having heard a reason. An idempotent producer safely sends the batch again.
func (op *appendOp) throttleLimit(s *shard) time.Duration {
	if op.request.Admission.Via == nil {
		return 0
	}
	info, err := batch.Parse(op.request.Batch)
	if err != nil {
		return 0
	}
	if info.Producer.ID < 0 {
		return 0
	}
	return op.b.archiver.Gate().Patience(&s.archive)
}

// logBytes returns the most bytes that the append adds to the log, without the header of its entry.
// Besides the batch, it may write two evictions of producers, a begin marker and a note.
func (op *appendOp) logBytes() int64 {
	a := &op.request
	n := int64(len(a.Batch))
	if a.Producer.Relaxed {
		n += entry.HeaderSize + entry.EvictSize
	}
	if op.verified != 0 {
		n += entry.HeaderSize + entry.EvictSize
	}
	if a.Producer.Begin != nil {
		n += entry.HeaderSize + participant.MarkerSize
	}
	if a.Note != nil {
		n += entry.HeaderSize + int64(a.Note.Size())
	}
	return n
}

// proposal returns the replica's input, without the fields that need the shard's lock.
func (op *appendOp) proposal() replica.Propose {
	a := &op.request
	kind := replica.ProposeBatch
	if a.Note != nil && len(a.Batch) == 0 {
		kind = replica.ProposeNote
	}
	return replica.Propose{
		Kind:  kind,
		Bytes: a.Batch,
		Note:  a.Note,
		Level: a.Level,

		ExpectedOffset: a.Conditions.ExpectedOffset,
		FenceToken:     a.Conditions.FenceToken,

		Relaxed:       a.Producer.Relaxed,
		NoteEviction:  a.Producer.Relaxed,
		Follows:       a.Producer.Follows,
		NotBefore:     a.Producer.NotBefore,
		Transactional: a.Producer.Transactional,
		Begin:         a.Producer.Begin,
		VerifiedTime:  op.verified,
	}
}

// proposeBatch is the only step that takes the shard's lock to change the shard. It calls the guard.
// The replica then checks the producer and the other conditions, and assigns the offsets.
func (s *shard) proposeBatch(a *Append, p *replica.Propose, done func(replica.Answer)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.Producer.Resume {
		p.Inherited = s.inherited
	}
	if guard := a.Conditions.Guard; guard != nil {
		if err := guard(); err != nil {
			done(replica.Answer{Err: err})
			return
		}
	}
	if p.Level != replica.None && s.config().AckArchive && !p.Transactional { // A transaction waits at its commit.
		p.Level = replica.Archive
	}
	if a.Memory.Shared == nil || s.others != nil { // The recent entries hold the memory of a replicated shard.
		s.proposeLocked(p, a.Memory.Pool, a.Memory.Shared, done)
		return
	}
	memory := a.Memory.Shared.Hold()
	s.proposeLocked(p, nil, nil, func(r replica.Answer) {
		if r.Err == nil && r.Settled && s.others == nil { // Otherwise the log may still read it.
			memory.Release()
		}
		done(r)
	})
}

// pendingAppend is what an append keeps from its proposal to its answer. It is allocated for every
// batch, so it has only what the answer needs.
type pendingAppend struct {
	shard  *shard
	batch  []byte
	pool   *batch.Pool
	credit int64
	level  replica.Level
	began  time.Duration
	done   func(Result, error)
}

func (op *appendOp) pending(done func(Result, error)) pendingAppend {
	return pendingAppend{
		shard:  op.shard,
		batch:  op.request.Batch,
		pool:   op.request.Memory.Pool,
		credit: op.space.credit,
		level:  op.request.Level,
		began:  op.began,
		done:   done,
	}
}

// answer gives back the credit and the memory of the batch, counts it, and tells the caller.
// The shard's lock is held.
func (p pendingAppend) answer(r replica.Answer) {
	s := p.shard
	b := s.b
	b.credit.Release(p.credit)
	if r.Err != nil {
		b.events.refused(r.Err)
		p.done(Result{}, &Failure{Err: b.named(r.Err), Unknown: r.Applied != replica.AppliedNo})
		return
	}
	if r.Settled && s.others == nil && p.pool != nil { // Otherwise it may be among the recent entries.
		p.pool.Put(p.batch)
	}

	size := len(p.batch)
	records := int64(r.Next - r.First)
	b.traffic.appended.Add(uint64(size))
	b.events.latency.observe(p.level, p.began)
	b.events.appended(size, records, r.Duplicate)
	if !r.Duplicate {
		b.events.meters.appended(s.id.Stream, records, int64(size))
	}

	p.done(Result{
		First:         r.First,
		Next:          r.Next,
		Time:          r.Time,
		Start:         r.Start,
		Tail:          r.Tail,
		Lineage:       s.row.Lineage,
		Duplicate:     r.Duplicate,
		OffsetUnknown: r.OffsetUnknown,
		Closed:        r.Closed,
		WriterSeq:     r.WriterSeq,
	}, nil)
}
