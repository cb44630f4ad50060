package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/storage/archive"
)

// reservation is the space that a batch has in the logs of its shard's replicas.
type reservation struct {
	release func() // Gives back the space in this broker's log.
	credit  int64  // The bytes that are booked with the other replicas.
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

// tryReserve reserves space for a batch in this broker's log and in those of a quorum. It reports
// false, and holds nothing, if it would have to wait.
func (s *shard) tryReserve(bytes int64) (reservation, bool) {
	if s.b.archiver.Gate().Holds(&s.archive) {
		return reservation{}, false
	}
	own := s.b.log.TryReserve(bytes + entry.HeaderSize)
	if own == nil {
		return reservation{}, false
	}
	credit, wait := s.share(bytes)
	if wait != nil {
		own()
		return reservation{}, false
	}
	return reservation{own, credit}, true
}

// awaitSpace waits until a batch may enter this broker's log and those of a quorum. At the
// deadline of ctx, the error is a [meta.Throttled] that gives the reason.
func (s *shard) awaitSpace(ctx context.Context, bytes int64) (reservation, error) {
	g := s.b.archiver.Gate()
	if err := g.Await(ctx, &s.archive); err != nil {
		return reservation{}, err
	}
	own, err := s.b.awaitLog(ctx, bytes)
	if err != nil {
		return reservation{}, err
	}
	credit, wait := s.share(bytes)
	if wait == nil {
		return reservation{own, credit}, nil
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
			return reservation{}, g.Throttled(ctx, "replicas", &meta.Throttled{RetryAfter: archive.RetryAfter, Why: why})
		}
	}
	if own, err = s.b.awaitLog(ctx, bytes); err != nil {
		s.b.credit.Release(credit)
		return reservation{}, err
	}
	return reservation{own, credit}, nil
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
