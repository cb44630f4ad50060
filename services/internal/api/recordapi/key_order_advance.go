package recordapi

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
)

const (
	// advanceTimeout bounds one attempt to move a barrier. It is below the time after which a client gives up a silent session.
	advanceTimeout = 2 * time.Second
	// pagesPerAttempt bounds how much of one old shard an attempt searches for the records of late producers.
	pagesPerAttempt = 8
	// maxLateWaits bounds the late records at which a barrier stops. A producer of Varve's SDKs leaves a few. Kafka's
	// clients may leave thousands, and to stop at each would make the group read one batch at a time.
	maxLateWaits = 64
)

// oldShard is what a barrier knows of a shard from before its growth.
type oldShard struct {
	searched meta.Offset // No record below it has to come first and is unfinished.
	clearTo  meta.Micros // Nor has any that was appended before this time. It is 0 until the older records are finished.
	late     meta.Offset // The offset after the late record that was found last, or 0.
}

// advance tries to move a barrier, unless that is being tried or was tried a moment ago. Seen is the append time of a
// record that exists. An outage is no error: it leaves the barrier where it is.
func (c *cursor) advance(ctx context.Context, b *barrier, seen meta.Micros) error {
	if !b.advancing.TryLock() {
		return nil
	}
	defer b.advancing.Unlock()
	if time.Since(b.attempted) < b.pause {
		return nil
	}
	attempt, cancel := context.WithTimeout(ctx, advanceTimeout)
	defer cancel()
	to, err := c.findBarrier(attempt, b, max(seen+1, c.broker.Clock().LikelyTime()))
	if errors.Is(err, meta.ErrDenied) || errors.Is(err, meta.ErrInvalid) {
		return err
	}
	b.attempted = time.Now()
	if b.raise(to) {
		b.pause = 0
	} else {
		b.pause = min(b.pause+barrierPoll, maxBarrierPoll)
	}
	return nil
}

func lateUntil(g catalog.Growth) meta.Micros {
	return g.Time + meta.Micros(catalog.LateProducers.Microseconds())
}

// findBarrier returns where a barrier may stand, or 0. Every record that is appended later counts as being after now.
func (c *cursor) findBarrier(ctx context.Context, b *barrier, now meta.Micros) (meta.Micros, error) {
	unfinished, err := c.unfinished(ctx, c.caller.Uncharged().Unthrottled(), b.reader.Group, b.stream)
	if err != nil {
		return 0, err
	}
	if b.shards == nil {
		b.shards = make([]oldShard, b.growth.Shards)
	}
	at := noBarrier
	for n := range b.growth.Shards {
		old := &b.shards[n]
		if old.clearTo >= lateUntil(b.growth) {
			continue
		}
		from, known := unfinished[n]
		if !known {
			return 0, meta.Errorf(meta.ErrUnavailable, "shard %d of stream %s does not answer", n, b.stream)
		}
		old.searched = max(old.searched, from)
		if err := c.searchOldShard(ctx, b, n, now); err != nil {
			return 0, err
		}
		if old.clearTo == 0 {
			return 0, nil
		}
		if old.clearTo < lateUntil(b.growth) {
			at = min(at, old.clearTo)
		}
	}
	return at, nil
}

// searchOldShard reads on in an old shard, up to the first unfinished record that has to come first.
func (c *cursor) searchOldShard(ctx context.Context, b *barrier, shard uint32, now meta.Micros) error {
	old := &b.shards[shard]
	// The last finished record has a time even if an open transaction hides all after it. Its page may end with it.
	start := max(old.searched, 1) - 1
	for range pagesPerAttempt {
		if old.searched < old.late {
			return nil
		}
		more, err := c.searchPage(ctx, b, shard, start, now)
		if err != nil {
			return err
		}
		if !more {
			return nil
		}
		start = old.searched
	}
	return nil
}

// searchPage is one step of [cursor.searchOldShard]. It reports whether another one may get further.
func (c *cursor) searchPage(ctx context.Context, b *barrier, shard uint32, start meta.Offset, now meta.Micros) (more bool, _ error) {
	old := &b.shards[shard]
	ctx, response := c.core.Server().BeginResponse(ctx)
	defer response.Release()
	from := old.searched
	request := ReadRequest{
		ShardRef: api.ShardRef{Stream: c.target.Ref(), Shard: shard}, Start: Start{Origin: FromOffset, Offset: start},
		Clamp: true, Batches: true, LargeBatches: true, AllowGaps: true, StopAtTransaction: true, StopInGap: true,
	}
	if old.clearTo == 0 { // The next record shows whether older ones are unfinished.
		request.MaxRecords = new(uint64(2))
	}
	page, err := Records{c.state}.Read(ctx, c.caller.Uncharged().Unthrottled(), request)
	if err != nil {
		return false, err
	}
	for _, stored := range page.Batches {
		end := stored.Base + meta.Offset(stored.Count)
		older := stored.AppendTime < b.growth.Time
		if older && end > from {
			return false, nil
		}
		if older {
			continue
		}
		old.clearTo = max(old.clearTo, stored.AppendTime)
		if old.clearTo >= lateUntil(b.growth) {
			return false, nil
		}
		if late := c.lastLateRecord(b, shard, stored); late > old.searched {
			old.late = late
			b.lateWaits++
			return false, nil
		}
		old.searched = max(old.searched, end)
	}
	old.searched = max(old.searched, page.Next)
	if page.TailKnown && page.Next >= page.Tail { // An open transaction keeps the page from the tail.
		old.clearTo = max(old.clearTo, now, b.growth.Time+1)
		return false, nil
	}
	return page.Next > start, nil
}

// lastLateRecord returns the offset after the last record of a batch whose key has left its shard in the growth, or 0.
func (c *cursor) lastLateRecord(b *barrier, shard uint32, stored StoredBatch) (next meta.Offset) {
	if b.lateWaits >= maxLateWaits {
		return 0
	}
	offset := stored.Base
	_ = c.codec.Views(stored.Data, func(r *batch.View) bool { // The member that reads a damaged batch reports it.
		offset++
		wasHere := r.Key != nil && batch.ShardOf(r.Key, int(b.growth.Shards)) == shard
		if wasHere && batch.ShardOf(r.Key, int(b.growth.Grown)) != shard {
			next = offset
		}
		return true
	})
	return next
}
