package broker

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// Term is an uninterrupted period in which this broker leads a shard. State that is derived from
// the shard's log, such as the index of a table, is valid for one term. A term ends when the
// shard gets another leader, hibernates or is deleted, and when the broker stops.
type Term struct {
	s       *shard
	lineage meta.Lineage
	ctx     context.Context
	end     context.CancelFunc
	held    atomic.Pointer[chan struct{}] // Set while other appends must wait, and closed afterwards.
	// undisturbed is the last event that was the term's creation or the deletion of a group. The
	// shard's lock guards it.
	undisturbed uint64
	// watched says that [Observer.WatchTransactions] runs. The shard's lock guards it.
	watched bool
}

// terms holds the terms that a caller has asked for. Other shards have none.
type terms struct {
	open sync.Map     // From meta.ShardID to *Term. An entry changes only under its shard's lock.
	held atomic.Int32 // The number of terms that are holding appends.
	// events numbers the creations of terms, the deletions of groups and the checks of commits.
	events atomic.Uint64
}

// Term makes this broker lead a shard, and returns the current term.
func (b *Broker) Term(ctx context.Context, id meta.ShardID) (*Term, error) {
	s, err := b.shard(ctx, id)
	if err == nil {
		err = s.lead(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s.term()
}

// term returns the shard's current term, which it creates at the first call.
func (s *shard) term() (*Term, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.termLocked()
}

func (s *shard) termLocked() (*Term, error) {
	b, id := s.b, s.id
	if s.gone != nil {
		return nil, s.gone
	}
	if !s.serving.Load() {
		return nil, termEnded(id)
	}
	if t := b.terms.find(id); t != nil {
		if t.s == s {
			return t, nil
		}
		t.end()
	}
	t := &Term{s: s, lineage: s.row.Lineage, undisturbed: b.terms.events.Add(1)}
	t.ctx, t.end = context.WithCancel(b.opts.Group.Context())
	b.terms.open.Store(id, t)
	return t, nil
}

func termEnded(id meta.ShardID) error {
	return meta.Errorf(meta.ErrUnavailable, "shard %s: its leader has changed: try again", id)
}

func (ts *terms) find(id meta.ShardID) *Term {
	found, _ := ts.open.Load(id)
	t, _ := found.(*Term)
	return t
}

// endTerm ends the shard's term, if it has one. s.mu is held.
func (s *shard) endTerm() {
	if t := s.b.terms.find(s.id); t != nil && t.s == s {
		s.b.terms.open.CompareAndDelete(s.id, t)
		t.end()
	}
}

// await returns when no term holds back the append.
func (ts *terms) await(ctx context.Context, id meta.ShardID, a *Admission) error {
	if ts.held.Load() == 0 {
		return nil
	}
	t := ts.find(id)
	if t == nil || t == a.term {
		return nil
	}
	released := t.held.Load()
	switch {
	case released == nil:
		return nil
	case a.NoWait:
		return ErrWouldWait
	}
	select {
	case <-*released:
		return nil
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnavailable, "shard %s: timed out waiting for a write to its table: %w", id, context.Cause(ctx))
	}
}

// Context returns a context that ends with the term.
func (t *Term) Context() context.Context { return t.ctx }

// Lineage returns the shard's lineage, which is the same for the whole term.
func (t *Term) Lineage() meta.Lineage { return t.lineage }

// Go runs f in a goroutine that the broker waits for when it stops.
func (t *Term) Go(f func()) {
	t.s.b.opts.Group.Go("term", func(context.Context) error {
		f()
		return nil
	})
}

// Ends returns the committed ends that this broker knows. A deposed leader may be out of date.
func (t *Term) Ends() Ends { return t.s.committedEnds() }

func (s *shard) committedEnds() Ends {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ends()
}

// Confirm checks with a majority of the replicas that the term has not ended. After it, [Term.Ends]
// covers everything that was committed before the call.
func (t *Term) Confirm(ctx context.Context) error {
	_, _, err := t.s.command(ctx, &replica.Propose{Kind: replica.CheckTail}, 0)
	if failure, ok := err.(*Failure); ok {
		return failure.Err // A confirmation changes nothing, so its outcome is never unknown.
	}
	if err == nil && t.ctx.Err() != nil {
		return termEnded(t.s.id)
	}
	return err
}

// Hold makes the shard's other appends wait until release is first called, so that an append with
// an expected offset can succeed on a busy shard. Only one hold may exist at a time.
func (t *Term) Hold() (release func()) {
	released, ts := make(chan struct{}), &t.s.b.terms
	t.held.Store(&released)
	ts.held.Add(1)
	return sync.OnceFunc(func() {
		ts.held.Add(-1)
		t.held.Store(nil)
		close(released)
	})
}

// Drain returns when the entries that are in the log now are committed.
func (t *Term) Drain(ctx context.Context) error { return t.s.awaitCommit(ctx, t) }

func (s *shard) awaitCommit(ctx context.Context, t *Term) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for last := s.durable.Last(); s.seen.LSN < last; {
		if ctx.Err() != nil || t.ctx.Err() != nil {
			return meta.Errorf(meta.ErrUnavailable, "shard %s: earlier appends are not committed yet: try again", s.id)
		}
		moved := s.changes()
		s.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
		case <-t.ctx.Done():
		}
		s.mu.Lock()
	}
	return nil
}

// Append stores a batch at the expected offset and returns its append time. The context bounds
// the wait for space in the log, after which Append calls proposed. It then waits for a quorum or
// for the end of the term.
func (t *Term) Append(ctx context.Context, data []byte, expected meta.Offset, proposed func()) (meta.Micros, error) {
	if t.ctx.Err() != nil {
		return 0, termEnded(t.s.id)
	}
	var result Result
	answered := make(chan error, 1)
	a := Append{
		Batch:      data,
		Level:      replica.Quorum,
		Conditions: Conditions{ExpectedOffset: &expected},
		Admission:  Admission{term: t},
	}
	err := t.s.b.Append(ctx, t.s.id, a, func(r Result, err error) {
		result = r
		answered <- err
	})
	if err != nil {
		return 0, err
	}
	proposed()
	select {
	case err := <-answered:
		if err != nil || result.Lineage == t.lineage {
			return result.Time, err
		}
	case <-t.ctx.Done():
	}
	return 0, &Failure{Err: termEnded(t.s.id), Unknown: true}
}

// Open returns a cursor on the shard.
func (t *Term) Open(ctx context.Context) (*reader.Cursor, error) {
	return t.s.b.cursors.Open(ctx, t.s.id)
}

// Wait is [reader.Shard.Wait].
func (t *Term) Wait(ctx context.Context, above meta.Offset) error {
	return t.s.forReader().Wait(ctx, above, false)
}
