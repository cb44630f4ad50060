package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/storage/reader"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// Ends are a shard's first and next offset.
type Ends = reader.Ends

// ends returns the committed ends of the shard. s.mu is held.
func (s *shard) ends() Ends {
	e := Ends{Start: s.seen.Start, Tail: s.seen.Offset, LastTime: s.durable.View().LastTime, Lineage: s.durable.Lineage(), Closed: s.closed}
	return e.With(s.durable.Transactions())
}

// readerHost implements [reader.Host].
type readerHost struct{ b *Broker }

func (h readerHost) Lead(ctx context.Context, id meta.ShardID) (reader.Shard, error) {
	s, err := h.b.shardForClient(ctx, id)
	if err == nil {
		err = s.lead(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s.forReader(), nil
}

func (h readerHost) Replica(id meta.ShardID) reader.Shard {
	s := h.b.shards.find(id)
	if s == nil {
		return nil
	}
	return s.forReader()
}

func (h readerHost) ConfirmLeader(ctx context.Context, id meta.ShardID) error {
	_, err := h.b.CheckTail(ctx, id)
	return err
}

func (h readerHost) ConfirmPassively(ctx context.Context, id meta.ShardID) error {
	_, err := h.b.Ends(ctx, id)
	if failure, ok := err.(*Failure); ok {
		return failure.Err // A confirmation changes nothing, so its outcome is never unknown.
	}
	return err
}

func (h readerHost) LeadsAlone(row catalog.ShardRow) bool {
	return len(row.Members) == 1 && judge(row, h.b.self, h.b.descends, h.b.boot) != noQuorum
}

func (h readerHost) Stopping() bool { return h.b.closing.Load() }

func (h readerHost) NewestManifest(ctx context.Context, row catalog.ShardRow) (*tiering.Manifest, error) {
	return h.b.archiver.Newest(ctx, row)
}

func (readerHost) Closed(m *tiering.Manifest) bool { return replica.EncodesClosed(m.State) }

func (readerHost) Transactions(m *tiering.Manifest) (*participant.State, error) {
	return replica.DecodeTransactions(m.State)
}

func (h readerHost) ExplainArchiveError(ctx context.Context, id meta.ShardID, from meta.Offset, err error) error {
	return h.b.archiver.Losses().ExplainRead(ctx, id, from, err)
}

// readerShard implements [reader.Shard] for one instance of a replica. A replica that is rebuilt
// is a new instance, in which a cursor's position in the log means nothing.
type readerShard struct {
	*shard
	uncompacted bool // The reader's row of the stream says so. A follower has no settings of its own.
	instance    uint64
}

// forReader returns the view of the current instance of the replica.
func (s *shard) forReader() *readerShard {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &readerShard{shard: s, instance: s.durable.Instance(), uncompacted: s.b.streams.KnownUncompacted(s.id)}
}

func (s *readerShard) Serving() bool { return s.serving.Load() }

func (s *readerShard) AddReaders(n int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readers += n
}

func (s *readerShard) Lead(ctx context.Context) error { return s.lead(ctx) }

func (s *readerShard) State() reader.State { return s.state(false) }

func (s *readerShard) Use() reader.State { return s.state(true) }

func (s *readerShard) state(use bool) reader.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	if use {
		s.noteUse()
	}
	v := s.durable.View()
	return reader.State{
		Ends: s.ends(), Transactions: s.durable.Transactions(),
		Err: s.err(), Number: s.number, Last: v.Last, Commit: s.seen.LSN, Droppable: s.seen.Droppable,
		Archived: v.Archived, ArchivedEnd: v.ArchivedEnd, PendingMarks: v.Marks != 0,
		Epoch: s.durable.Promise(), Next: v.Next, Uncompacted: s.neverCompactedLocked(),
	}
}

// err says why the replica cannot be read any more, or is nil. s.mu is held.
func (s *readerShard) err() error {
	if s.gone == nil && s.durable.Instance() != s.instance {
		return meta.Errorf(meta.ErrUnavailable, "shard %s: its replica on broker %s is being rebuilt: try again", s.id, s.b.self.Broker)
	}
	return s.gone
}

func (s *readerShard) Wait(ctx context.Context, above meta.Offset, orClosed bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ended := false; !ended; {
		stable := s.durable.Transactions().Stable(s.seen.Offset)
		if err := s.err(); err != nil || stable > above || s.seen.Start > above || orClosed && s.closed && above >= s.seen.Offset {
			return err
		}
		moved := s.changes()
		s.readers++
		s.mu.Unlock()
		select {
		case <-moved:
		case <-s.b.drained.Done():
			ended = true
		case <-ctx.Done():
			ended = true
		}
		s.mu.Lock()
		s.readers--
	}
	return nil
}

func (s *readerShard) Unwritten(from meta.Offset, commit meta.LSN) (batches []entry.Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.others == nil {
		return nil
	}
	for _, e := range s.others.recent {
		if e.LSN <= commit && e.Kind == entry.Batch && (len(batches) > 0 || e.Offset <= from && reader.NextOffset(e.Entry) > from) {
			e.memory.Hold() // The hold is never released, because the caller may keep the page.
			batches = append(batches, e.Entry)
		}
	}
	return batches
}

func (s *readerShard) FindUnwritten(t meta.Micros, commit meta.LSN) (meta.Offset, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.others != nil {
		for _, e := range s.others.recent {
			if e.LSN <= commit && e.Kind == entry.Batch && e.Time >= t {
				return e.Offset, true
			}
		}
	}
	return 0, false
}

func (s *readerShard) Manifest(ctx context.Context) (*tiering.Manifest, error) {
	return s.archive.Manifest(ctx)
}

func (s *readerShard) RefreshManifest(ctx context.Context) (*tiering.Manifest, error) {
	return s.archive.Refetch(ctx)
}

func (s *readerShard) ExplainLogError(number wal.ShardNumber, err error) error {
	return s.readFailed(number, err)
}

func (s *readerShard) ExplainArchiveError(ctx context.Context, from meta.Offset, err error) error {
	return s.archive.ExplainRead(ctx, from, err)
}

func (s *readerShard) neverCompactedLocked() bool {
	if s.settings.known() {
		return !s.config().EverCompacted()
	}
	return s.uncompacted
}
