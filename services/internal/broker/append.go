package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/storage/archive"
)

// Append is one batch for the end of a shard.
type Append struct {
	// Batch is a Kafka record batch that passed batch.Check. The broker writes base
	// offset and leader epoch into it and owns it from then on.
	Batch          []byte
	ExpectedOffset *meta.Offset // refuse unless this is the next offset
	FenceToken     *string      // refuse unless this is the fence token
	Level          replica.Level
	// Patience bounds a wait for leadership or for room in the log; it is asked only
	// when there is one. Nil: the caller's context alone does.
	Patience func(context.Context) (context.Context, context.CancelFunc)
	// NoWait makes [ErrWouldWait] of any such wait.
	NoWait bool
	// Pool, unless nil, may be given the memory of Batch, up to its capacity, once nothing needs it.
	Pool *batch.Pool
	// Memory, unless nil, is the buffer that Batch lies in. The broker holds it for as long as it
	// needs the batch. Set at most one of Pool and Memory.
	Memory *batch.Shared
	// Via, unless nil, spares looking the shard up.
	Via *Shortcut
	// Relaxed and Follows are those of [replica.Propose]. Relaxed needs catalog.FeatureKafka.
	Relaxed, Follows bool
	// NotBefore is that of [replica.Propose].
	NotBefore meta.Micros
	// Admitted says that [Broker.AdmitSession] has admitted its session.
	Admitted bool
	// Resume lets a producer continue although a restore or an abandon has lost its last batches.
	Resume bool
	// Transactional and Begin are those of [replica.Propose]. They need catalog.FeatureTransactions.
	Transactional bool
	Begin         *participant.Marker
	// Note, unless nil, is stored atomically with the batch. It needs catalog.FeatureHTTP. If it closes
	// the shard, Batch may be empty.
	Note *entry.NotePayload
	// Guard, unless nil, may refuse the batch at the last moment. It is called under the shard's lock,
	// after the answers of all earlier leaderships, and must not block.
	Guard func() error

	term     *Term       // The term that makes this append; its hold does not apply to it.
	verified meta.Micros // See [replica.Propose.VerifiedTime]. Only the first batch of a producer has it.
}

// logBytes returns the most bytes that the append adds to the log, without the header of its entry.
func (a *Append) logBytes() int64 {
	n := int64(len(a.Batch))
	if a.Relaxed {
		n += entry.HeaderSize + entry.EvictSize
	}
	if a.verified != 0 {
		n += entry.HeaderSize + entry.EvictSize
	}
	if a.Begin != nil {
		n += entry.HeaderSize + participant.MarkerSize
	}
	if a.Note != nil {
		n += entry.HeaderSize + int64(a.Note.Size())
	}
	return n
}

func (a *Append) kind() replica.ProposeKind {
	if a.Note != nil && len(a.Batch) == 0 {
		return replica.ProposeNote
	}
	return replica.ProposeBatch
}

// Shortcut remembers where appends to one shard go. The zero value is ready; not safe for
// concurrent use.
type Shortcut struct{ to *shard }

// serving returns a shard that is led here, else nil.
func (b *Broker) serving(id meta.ShardID, via *Shortcut) *shard {
	if via != nil && via.to != nil && via.to.serving.Load() {
		return via.to
	}
	s := b.shards.find(id)
	if s == nil || !s.serving.Load() {
		return nil
	}
	if via != nil {
		via.to = s
	}
	return s
}

// ErrWouldWait says that an append was not made, and its batch not touched, because it
// can't be taken at once.
var ErrWouldWait = errors.New("the append would have to wait")

// Result says where a batch is.
type Result struct {
	First, Next   meta.Offset
	Time          meta.Micros // append time; a duplicate's first one
	Start         meta.Offset // start offset when the answer left
	Tail          meta.Offset // committed end when the answer left
	Lineage       meta.Lineage
	Duplicate     bool   // stored before; the figures are the first answer's
	OffsetUnknown bool   // stored before, so long ago that the offsets are forgotten
	Closed        bool   // the shard takes no more records, so Tail is final
	WriterSeq     uint64 // the highest sequence of the writer that the note names
}

// mayApply reports whether what ended in an error may have been applied, or may yet be.
func mayApply(err error) bool {
	var f *Failure
	return errors.As(err, &f) && f.Unknown
}

// Failure is an error of a proposal, with what is known of its effect.
type Failure struct {
	Err     error
	Unknown bool // it may have been applied, or may yet be
}

func (f *Failure) Error() string { return f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }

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

// awaitRoom waits until a batch may enter this broker's log and those of a quorum. At the
// deadline of ctx, the error is a [meta.Throttled] that gives the reason.
func (s *shard) awaitRoom(ctx context.Context, bytes int64) (room, error) {
	g := s.b.archiver.Gate()
	if err := g.Await(ctx, &s.archive); err != nil {
		return room{}, err
	}
	own, err := s.b.awaitLog(ctx, bytes)
	if err != nil {
		return room{}, err
	}
	credit, wait := s.share(bytes)
	if wait == nil {
		return room{own, credit}, nil
	}
	own() // The followers may be waiting for this log to take the entries of their own shards.
	for ; wait != nil; credit, wait = s.share(bytes) {
		select {
		case <-wait:
		case <-ctx.Done():
			why := "the logs of the shard's other replicas are full"
			if !s.b.credit.AnyFull() {
				why = "the shard's other replicas have not acknowledged earlier appends yet"
			}
			return room{}, g.Throttled(ctx, "replicas", &meta.Throttled{RetryAfter: archive.RetryAfter, Why: why})
		}
	}
	if own, err = s.b.awaitLog(ctx, bytes); err != nil {
		s.b.credit.Release(credit)
		return room{}, err
	}
	return room{own, credit}, nil
}

// awaitLog reserves space for a batch in this broker's log.
func (b *Broker) awaitLog(ctx context.Context, bytes int64) (release func(), err error) {
	if bytes <= b.log.MaxReserve() {
		b.logWatch.lastWanted.Store(bytes)
	}
	release, err = b.log.Reserve(ctx, bytes+entry.HeaderSize)
	if full, ok := errors.AsType[*meta.Throttled](err); ok {
		return nil, b.archiver.Gate().Throttled(ctx, "log", full)
	}
	return release, err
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

// command proposes something small and waits for its answer. Cancelling ctx ends
// the wait, not the command; the error then says that its outcome is unknown.
func (b *Broker) command(ctx context.Context, id meta.ShardID, p *replica.Propose, bytes int64) (replica.Answer, meta.Lineage, error) {
	s, err := b.shard(ctx, id)
	if err != nil {
		return replica.Answer{}, 0, err
	}
	return s.command(ctx, p, bytes)
}

func (s *shard) command(ctx context.Context, p *replica.Propose, bytes int64) (replica.Answer, meta.Lineage, error) {
	return s.commandAnd(ctx, p, bytes, func() {})
}

// commandAnd is command that looks at the shard at the moment of the answer, under its
// lock: what look leaves behind is there when there is no error.
func (s *shard) commandAnd(ctx context.Context, p *replica.Propose, bytes int64, look func()) (replica.Answer, meta.Lineage, error) {
	if err := s.lead(ctx); err != nil {
		return replica.Answer{}, 0, err
	}
	release := func() {}
	if bytes > 0 {
		r, err := s.reserve(ctx, p.Kind, bytes+entry.HeaderSize)
		if err != nil {
			return replica.Answer{}, 0, err
		}
		release = r
	}
	answered := make(chan replica.Answer, 1)
	var lineage meta.Lineage
	s.propose(p, nil, func(a replica.Answer) {
		lineage = s.row.Lineage
		look()
		answered <- a
	})
	release() // The log now counts the write itself, and other leaders may need the space.
	select {
	case a := <-answered:
		if a.Err != nil {
			return a, lineage, &Failure{Err: s.b.named(a.Err), Unknown: a.Applied != replica.AppliedNo}
		}
		return a, lineage, nil
	case <-ctx.Done():
		err := meta.Errorf(meta.ErrUnknown, "shard %s: timed out; the command may still be applied: %w", s.id, context.Cause(ctx))
		return replica.Answer{}, 0, &Failure{Err: err, Unknown: true}
	}
}

// reserve takes room for a command. What a client asks for is let in only while
// there is room for a mark besides: any number of trims, fences and positions on a
// full log must not use up what archiving needs to make room.
func (s *shard) reserve(ctx context.Context, kind replica.ProposeKind, bytes int64) (release func(), err error) {
	if kind == replica.ProposeFence || kind == replica.ProposeTrim || kind == replica.ProposePosition || kind == replica.ProposeProgress {
		spare, err := s.b.log.ReserveCommand(ctx, bytes+s.b.markRoom())
		if err != nil {
			return nil, err
		}
		spare() // held on to, it would be in the way of those who make room
	}
	return s.b.log.ReserveCommand(ctx, bytes)
}

// CheckTail says where a shard begins and ends; linearizable.
func (b *Broker) CheckTail(ctx context.Context, id meta.ShardID) (Ends, error) {
	a, lineage, err := b.command(ctx, id, &replica.Propose{Kind: replica.CheckTail}, 0)
	if err != nil {
		return Ends{}, err
	}
	return Ends{Start: a.Start, Tail: a.Tail, LastTime: a.Time, Lineage: lineage, Closed: a.Closed}, nil
}

// Trim moves a shard's start offset up to an offset; lower is a no-op, beyond
// the tail is an [meta.OffsetOutOfRange].
func (b *Broker) Trim(ctx context.Context, id meta.ShardID, before meta.Offset) (Ends, error) {
	a, lineage, err := b.command(ctx, id, &replica.Propose{Kind: replica.ProposeTrim, Start: before}, 64)
	if err != nil {
		return Ends{}, err
	}
	return Ends{Start: a.Start, Tail: a.Tail, LastTime: a.Time, Lineage: lineage, Closed: a.Closed}, nil
}

// Fence sets a shard's fence token; an empty one takes it away. With strict,
// appends that name no token are refused too.
func (b *Broker) Fence(ctx context.Context, id meta.ShardID, token string, strict bool) (Ends, error) {
	if len(token) > entry.MaxToken {
		return Ends{}, meta.Invalidf("fence token has %d bytes: the maximum is %d", len(token), entry.MaxToken)
	}
	if token == "" && strict {
		return Ends{}, meta.Invalidf("a strict fence needs a token: without one every append would be refused")
	}
	a, lineage, err := b.command(ctx, id, &replica.Propose{Kind: replica.ProposeFence, Token: token, Strict: strict}, int64(64+len(token)))
	if err != nil {
		return Ends{}, err
	}
	return Ends{Start: a.Start, Tail: a.Tail, LastTime: a.Time, Lineage: lineage, Closed: a.Closed}, nil
}

// Lead makes this broker lead a shard, or says why it can't, and returns the
// lineage in which it does.
func (b *Broker) Lead(ctx context.Context, id meta.ShardID) (meta.Lineage, error) {
	s, err := b.shard(ctx, id)
	if err != nil {
		return 0, err
	}
	if err := s.lead(ctx); err != nil {
		return 0, err
	}
	return s.lineage()
}

// lineage returns the lineage of the newest row that was read, and why the shard has ended.
func (s *shard) lineage() (meta.Lineage, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.row.Lineage, s.gone
}
