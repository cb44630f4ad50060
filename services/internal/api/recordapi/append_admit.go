package recordapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
)

// writer says who appends a batch.
type writer uint8

const (
	nativeWriter writer = iota // A client of Connect or plain HTTP.
	kafkaWriter                // Its batch is validated later, while it is corrected.
)

// admission is a batch on its way to a shard.
type admission struct {
	stream *api.Stream
	shard  uint32
	batch  []byte
	closes bool // The append only closes the shard, and has no batch.
	writer writer
	noWait bool // The result is broker.ErrWouldWait in place of any wait.
}

// admitAppend decides whether a batch may enter its shard. Charge applies the namespace's quotas, since each protocol
// has its own way to slow a client down. The cheap refusals come first, and decompression comes last.
func (s Records) admitAppend(ctx context.Context, a admission, charge func() error) error {
	st := a.stream
	if err := refuseFeed(st); err != nil {
		return err
	}
	if err := s.awaitFence(ctx, a); err != nil {
		return err
	}
	if limit := st.Effective.BatchLimit(); a.writer == kafkaWriter && len(a.batch) > limit {
		return meta.Errorf(meta.ErrInvalid, "%w: it has %d bytes, and max.message.bytes of stream %s is %d", batch.ErrTooLarge, len(a.batch), st.Name, limit)
	}
	if err := s.renewToAppend(ctx, a); err != nil || a.closes {
		return err
	}
	if err := charge(); err != nil || a.writer != nativeWriter {
		return err
	}
	return s.validateBatch(ctx, st, a.shard, a.batch, !a.noWait)
}

// refuseFeed returns an error if a stream is a feed, to which no client may write.
func refuseFeed(st *api.Stream) error {
	if st.Config.IsFeed() {
		return meta.Invalidf("stream %s is a feed, so it cannot be appended to, fenced or closed: use one of its sources, which match %s", st.Name, st.Config.Feed.Patterns)
	}
	return nil
}

// renewToAppend renews the TTL of a stream, and fails if the records could expire early.
func (s Records) renewToAppend(ctx context.Context, a admission) error {
	switch expiry, row := s.broker.Expiry(), &a.stream.StreamRow; {
	case !row.Config.Expires():
	case a.noWait && (expiry.Due(row) || expiry.CheckAppend(row) != nil):
		return broker.ErrWouldWait
	case a.writer == kafkaWriter: // It is never forwarded.
		if err := s.core.Renew(ctx, &api.Target{Stream: *a.stream}); err != nil {
			return err
		}
		return expiry.CheckAppend(row)
	case !a.noWait:
		return s.core.RenewToAppend(ctx, &api.Target{Stream: *a.stream}, row.Shard(a.shard))
	}
	return nil
}
