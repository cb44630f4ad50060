package broker

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/streamcache"
)

// Stream is a stream's row together with the settings that apply to it.
type Stream = streamcache.Stream

// HeldNames returns the names of the streams of which the broker has a shard.
func (b *Broker) HeldNames() []meta.StreamName { return b.shards.allNames() }

// applySettings gives the shards of a stream its newest settings.
func (b *Broker) applySettings(st *Stream) {
	for _, s := range b.shards.matching(st.Name, func(s *shard) bool { return s.id.Incarnation == st.Incarnation && s.id.Shard < st.Shards }) {
		s.configure(st)
	}
}

// Delete removes a stream and all its data. safe is false when its tombstone
// could not be written to the bucket in time: the stream is deleted, but not yet
// safe against a restore; the broker goes on trying.
func (b *Broker) Delete(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation) (gone catalog.Deleted, safe bool, err error) {
	gone, err = b.opts.Catalog.Streams().Delete(ctx, n, incarnation)
	if err != nil {
		return gone, false, err
	}
	return gone, b.completeDelete(ctx, gone), nil
}

// Purge is [Broker.Delete] and [Broker.PurgeWhole]. A deleted stream looks erased, so the purge is recorded before the
// wait for the bucket, and also if the caller has given up.
func (b *Broker) Purge(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation) (gone catalog.Deleted, safe bool, err error) {
	gone, err = b.opts.Catalog.Streams().Delete(ctx, n, incarnation)
	if err != nil {
		return gone, false, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), purgeTimeout)
	defer cancel()
	defer b.purgeSoon()
	err = b.opts.Catalog.Purges().MakeWhole(ctx, n)
	safe = b.completeDelete(ctx, gone)
	if err != nil {
		return gone, safe, err
	}
	return gone, safe, b.purgeDeadLetters(ctx, n)
}

// purgeTimeout bounds a purge after its delete. In an outage of the bucket, each queue takes a tombstoneTimeout of it.
const purgeTimeout = 2 * time.Minute

// completeDelete does the rest of a delete that the catalog has recorded.
func (b *Broker) completeDelete(ctx context.Context, gone catalog.Deleted) (safe bool) {
	n := gone.Stream.Name
	b.streams.Forget(n)
	b.watch.bury(gone.Tombstone)
	putCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tombstoneTimeout)
	defer cancel()
	if err := b.tombstones.Write(putCtx, meta.Tombstone{Stream: n, Through: gone.Stream.Incarnation}); err != nil {
		b.opts.Logger.Warn("stream is deleted, but not yet safe against a restore: its tombstone could not be written to the bucket; trying again",
			"stream", n.String(), "incarnation", gone.Stream.Incarnation, "error", err)
	} else {
		safe = true
	}
	if err := b.deleteDeadLetters(putCtx, n, gone.Stream.Incarnation); err != nil {
		b.opts.Logger.Warn("the dead letters of a deleted stream remain until its purge", "stream", n.String(), "error", err)
	}
	b.purgeSoon()
	return safe
}

// ApplyDelete applies the tombstone of a name now, without waiting for the watch of the catalog.
func (b *Broker) ApplyDelete(ctx context.Context, n meta.StreamName) error {
	t, err := b.opts.Catalog.Tombstones().Get(ctx, n)
	if err != nil {
		return err
	}
	if t.Through != 0 {
		b.watch.bury(t)
	}
	return nil
}

// PurgeWhole has also removed what snapshots keep of a name's deleted streams.
func (b *Broker) PurgeWhole(ctx context.Context, n meta.StreamName) error {
	defer b.purgeSoon()
	if err := b.purgeDeadLetters(ctx, n); err != nil {
		return err
	}
	return b.opts.Catalog.Purges().MakeWhole(ctx, n)
}

// tombstoneTimeout is how long a delete waits for the bucket.
const tombstoneTimeout = 10 * time.Second

// configure gives the shard the newest settings of its stream.
func (s *shard) configure(st *Stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heed(st)
}
