package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/storage/archive"
)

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
