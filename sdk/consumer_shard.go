package sdk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// The first and the longest time between two reports of a shard that cannot be opened.
const firstCommitWait, maxFirstCommitWait = 10 * time.Second, 5 * time.Minute

// grant identifies one ownership of a shard. A shard that comes back to a member has another.
type grant struct {
	stream     string
	number     uint32
	generation uint64
}

func grantOf(g *varvev1.ShardGrant) grant {
	return grant{g.GetStream(), g.GetShard(), g.GetGeneration()}
}

type shardState uint8

const (
	opening    shardState = iota // The start position is being established.
	delivering                   // OnAssigned has been called.
	givenUp                      // No more records are delivered.
)

// ownedShard is a shard while a member owns it.
type ownedShard struct {
	grant
	member      *member
	incarnation uint64
	granted     time.Time
	cancel      context.CancelFunc // Stops the reading goroutine. It is nil if there never was one.
	announced   chan struct{}      // Closed when the state becomes delivering.

	// The ranging goroutine changes state while it holds the member's lock, which also guards
	// open and failure.
	state   shardState
	open    bool
	failure error // Why reading has stopped.

	processed atomic.Uint64 // The offset after the last record that the caller has finished, or after the gap that follows it.
	lineage   atomic.Uint64 // Of that record, or of a later one.
	committed atomic.Uint64
	rewound   atomic.Bool  // A transaction has failed, so a later commit would skip its records.
	ordered   atomic.Bool  // The server may hold back records of its stream; see consumer_order.go.
	busy      atomic.Int32 // The transactions that have asked for the shard since one last succeeded.

	gap atomic.Pointer[gap] // The latest one, or nil.
}

// shardBatch is the records of one stored batch, or no records if it only stands for a gap.
type shardBatch struct {
	shard   *ownedShard
	lineage uint64
	end     uint64                               // The offset at which the read continues.
	records func(each func(*Record) error) error // Stops at the first error, and returns it.
}

// send sends commits for shards of this shard's stream.
func (s *ownedShard) send(ctx context.Context, transaction *varvev1.TransactionProducer, commits ...*varvev1.ShardCommit) ([]*varvev1.ShardProgress, error) {
	g := s.member.group
	op := fmt.Sprintf("commit for group %s in %s", g.name, s.stream)
	r, err := call(ctx, g.client, op, always,
		&varvev1.CommitShardsRequest{Group: g.name, Member: s.member.id, Stream: s.stream, Incarnation: &s.incarnation, Commits: commits, Transaction: transaction},
		func(e *endpoint, ctx context.Context, r *varvev1.CommitShardsRequest) (*varvev1.CommitShardsResponse, error) {
			return e.consumers.CommitShards(ctx, r)
		})
	if e, ok := errors.AsType[*Error](err); ok && e.Is(ErrUnknownMember) {
		e.Err = errors.Join(e.Err, ErrNotAssigned) // A former member owns no shard.
	}
	if err == nil && len(r.GetShards()) != len(commits) {
		err = &Error{Op: op, Err: fmt.Errorf("%w: the server answered %d of %d commits", ErrInternal, len(r.GetShards()), len(commits))}
	}
	return r.GetShards(), err
}

// read is the goroutine of a shard. It sends batches to the member until ctx ends or it fails.
func (s *ownedShard) read(ctx context.Context) {
	m := s.member
	from, err := s.start(ctx)
	if err == nil {
		m.mu.Lock()
		s.open = true
		m.mu.Unlock()
		m.notify()
		err = s.follow(ctx, from)
	}
	if ctx.Err() == nil {
		s.fail(err)
	}
}

// fail makes the member give up the shard, for the first reason that it is given.
func (s *ownedShard) fail(err error) {
	s.member.mu.Lock()
	if s.failure == nil && s.state != givenUp {
		s.failure = err
	}
	s.member.mu.Unlock()
	s.member.notify()
}

// start shuts out the shard's earlier owners and returns the group's position. If the group has
// none, it commits one, so that the next owner does not begin at a later tail.
func (s *ownedShard) start(ctx context.Context) (Position, error) {
	commit := &varvev1.ShardCommit{Shard: s.number, Generation: s.generation}
	progress, err := s.sendFirst(ctx, commit)
	if err != nil {
		return Position{}, err
	}
	if p := progress[0]; p.Offset == nil {
		commit.Offset, commit.Lineage = new(p.GetStartOffset()), p.GetLineage()
		if start := s.member.group.options.Start; start != nil && !s.added() {
			r := s.reader(start, Clamp())
			r.opened = func(*varvev1.ReadResponse) error { return errStop }
			if err := stopped(r.run(ctx)); err != nil {
				return Position{}, err
			}
			commit.Offset, commit.Lineage = &r.next, r.lineage
		}
		if progress, err = s.sendFirst(ctx, commit); err != nil {
			return Position{}, err
		}
	}
	p := progress[0]
	return Position{Shard: s.number, Offset: min(p.GetOffset(), p.GetTail()), Incarnation: s.incarnation, Lineage: p.GetLineage()}, nil
}

// added reports whether the stream gained the shard after the group had begun to read it.
func (s *ownedShard) added() bool {
	s.member.mu.Lock()
	defer s.member.mu.Unlock()
	a := s.member.assignment
	i := slices.Index(a.GetStreams(), s.stream)
	return i >= 0 && i < len(a.GetInitialShards()) && s.number >= a.GetInitialShards()[i]
}

// sendFirst sends a commit without which the shard cannot be read. It is retried until ctx ends, so
// the reason of a long wait, such as a shard without space for the position, goes to OnError.
func (s *ownedShard) sendFirst(ctx context.Context, commit *varvev1.ShardCommit) ([]*varvev1.ShardProgress, error) {
	for wait := firstCommitWait; ; wait = min(2*wait, maxFirstCommitWait) {
		bounded, cancel := context.WithTimeout(ctx, wait)
		progress, err := s.send(bounded, nil, commit)
		timedOut := bounded.Err() != nil || errors.Is(err, context.DeadlineExceeded)
		cancel()
		if err == nil || !timedOut || ctx.Err() != nil {
			return progress, err
		}
		s.member.group.options.OnError(err)
	}
}

func (s *ownedShard) reader(options ...ReadOption) *reader {
	o := &reading{stream: s.stream, clock: &readClock{began: s.granted}}
	for _, option := range options {
		option(o)
	}
	o.incarnation = s.incarnation
	return &reader{client: s.member.group.client, o: o, shard: s.number}
}

// follow reads from a position for ever. It fails at records that have been trimmed, or skips and reports them.
func (s *ownedShard) follow(ctx context.Context, from Position) error {
	for {
		r := s.reader(FromPosition(from), Follow())
		r.o.member = &varvev1.GroupReader{Group: s.member.group.name, Member: s.member.id}
		r.ordered = s.noteOrdered
		s.connect(ctx, r)
		err := r.run(ctx)
		if r.resolved {
			from.Offset, from.Lineage = r.next, r.lineage
		}
		e, ok := errors.AsType[*Error](err)
		if !ok || e.Detail.GetOffsetOutOfRange().GetStart() <= from.Offset {
			return err
		}
		start, g := e.Detail.GetOffsetOutOfRange().GetStart(), s.member.group
		e.Detail.Message = fmt.Sprintf("the records at offsets %d to %d were trimmed before group %s read them", from.Offset, start-1, g.name)
		if !g.options.SkipTrimmed {
			e.Detail.Message += "; to continue without them, use the option SkipTrimmed, or `varve consume --skip-trimmed`"
			return e
		}
		e.Detail.Message += fmt.Sprintf("; it continues at offset %d", start)
		g.options.OnError(e)
		from.Offset = start
		if err := s.pass(ctx, shardBatch{s, from.Lineage, start, noRecords}); err != nil { // No record may follow.
			return err
		}
	}
}

// pass gives a batch to the member. It returns errStop if ctx ends first.
func (s *ownedShard) pass(ctx context.Context, b shardBatch) error {
	select {
	case <-s.announced:
	case <-ctx.Done():
		return errStop
	}
	return sendOrStop(ctx, s.member.batches, b)
}

func noRecords(func(*Record) error) error { return nil }

// connect makes a reader pass its batches to the member. A compressed batch is decoded here, in
// parallel with other shards. Any other is decoded as it is delivered, which saves a copy.
func (s *ownedShard) connect(ctx context.Context, r *reader) {
	var passed uint64 // The end of the last batch.
	pass := func(end uint64, records func(each func(*Record) error) error) error {
		passed = end
		return s.pass(ctx, shardBatch{s, r.lineage, end, records})
	}
	r.whole = func(info batch.Info, at time.Time, data []byte) error {
		decoder := &reader{client: r.client, o: r.o, shard: r.shard, incarnation: r.incarnation, lineage: r.lineage, next: r.next}
		return pass(uint64(info.NextOffset()), func(each func(*Record) error) error {
			decoder.each = each
			_, err := decoder.records(&info, at, data)
			return err
		})
	}
	r.progressed = func() error {
		if r.next <= passed {
			return nil
		}
		return pass(r.next, noRecords)
	}
	var decoded []Record
	r.each = func(record *Record) error {
		decoded = append(decoded, *record)
		return nil
	}
	r.after = func() error {
		records := decoded
		decoded = make([]Record, 0, len(records))
		return pass(r.next, func(each func(*Record) error) (err error) {
			for i := 0; i < len(records) && err == nil; i++ {
				err = each(&records[i])
			}
			return err
		})
	}
}
