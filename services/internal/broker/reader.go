package broker

import (
	"context"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Page is a run of committed batches of one shard, without a gap.
type Page struct {
	// Entries are whole batches, as stored; shared and read-only. The first may
	// begin below the offset that was asked for.
	Entries []entry.Entry
	Next    meta.Offset // where to go on
	Ends                // of the shard, as far as committed
	Cold    bool        // from the bucket
}

// Reader reads one shard on behalf of one client. It holds no goroutine and no
// file. Not safe for concurrent use, but for Ends; close it.
//
//	[Broker.History] --> past: what the bucket has --(it ends)--> led: all of it, while this broker leads
//	[Broker.Reader]  ---------------------------------------------^  else an error that names the leader
type Reader struct {
	b    *Broker
	id   meta.ShardID
	past *past               // nil: it began where the shard is led
	led  atomic.Pointer[led] // nil: what is asked for needs no leader so far
}

// Reader opens a shard that this broker leads, or can lead. Where another one does, the
// error is a [meta.NotLeader]; a [meta.NoQuorum] where nobody can.
func (b *Broker) Reader(ctx context.Context, id meta.ShardID) (*Reader, error) {
	r := &Reader{b: b, id: id}
	if err := r.lead(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

// lead goes on where the shard is led.
func (r *Reader) lead(ctx context.Context) error {
	l, err := r.b.lead(ctx, r.id)
	if err != nil {
		return err
	}
	r.led.Store(l)
	if r.past != nil {
		r.past.close()
	}
	return nil
}

// Close ends the reader.
func (r *Reader) Close() {
	if l := r.led.Load(); l != nil {
		l.close()
	} else if r.past != nil {
		r.past.close()
	}
}

// Near reports whether an offset is where the reader goes on in the log, so that
// reading from there takes no longer than the disk does.
func (r *Reader) Near(from meta.Offset) bool {
	l := r.led.Load()
	return l != nil && l.next > 0 && l.at == from
}

// Ends returns the shard's start and tail as readers may see them now.
func (r *Reader) Ends() (Ends, error) {
	if l := r.led.Load(); l != nil {
		return l.ends()
	}
	return r.past.ends(), nil
}

// Asleep reports whether the shard was hibernating when its archive was last looked at, so
// that the archive held all of it.
func (r *Reader) Asleep() bool { return r.led.Load() == nil && r.past.glance.Load().asleep }

// Confirmed is Ends for who asks beyond the tail, or by another lineage: neither a leader
// that was deposed and does not know it, nor an old look at the bucket, has the last word.
func (r *Reader) Confirmed(ctx context.Context) (Ends, error) {
	if _, err := r.b.CheckTail(ctx, r.id); err != nil {
		return Ends{}, err
	}
	if r.led.Load() == nil {
		if err := r.lead(ctx); err != nil {
			return Ends{}, err
		}
	}
	return r.Ends()
}

// Read returns the batches from an offset on: at least one if there is one, and
// then up to about most bytes. At the tail the page is empty.
//
// Errors: [meta.OffsetOutOfRange]; [meta.NotLeader] and [meta.NoQuorum] where what the
// bucket has ends and this broker can't lead; meta.ErrDeleted once the incarnation is gone;
// meta.ErrCorrupt naming the object or file that does not verify.
func (r *Reader) Read(ctx context.Context, from meta.Offset, most int) (Page, error) {
	if r.led.Load() == nil {
		p, over, err := r.past.read(ctx, from, most)
		if err != nil || !over {
			return p, err
		}
		if err := r.lead(ctx); err != nil {
			return p, err
		}
	}
	return r.led.Load().read(ctx, from, most)
}

// Release says that the pages so far are not used any more, so that their memory may serve
// others. Without it they stay valid for ever.
func (r *Reader) Release() {
	l := r.led.Load()
	if l == nil {
		r.past.cold.Release()
		return
	}
	if l.page.Return(); l.cold != nil {
		l.cold.Release()
	}
}

// FindTime returns the first offset whose append time is not before t: the tail
// when there is none. It is never below the start.
func (r *Reader) FindTime(ctx context.Context, t meta.Micros) (meta.Offset, error) {
	if r.led.Load() == nil {
		at, over, err := r.past.since(ctx, t)
		if err != nil || !over {
			return at, err
		}
		if err := r.lead(ctx); err != nil {
			return 0, err
		}
	}
	return r.led.Load().since(ctx, t)
}

// Wait blocks until the shard's tail lies above an offset, the broker drains, or
// ctx ends, and then returns nil; the caller looks again. A sleeping shard wakes up for
// who waits. An error says that the shard is gone, or led elsewhere.
func (r *Reader) Wait(ctx context.Context, above meta.Offset) error {
	if r.led.Load() == nil {
		if err := r.lead(ctx); err != nil {
			return err
		}
	}
	// A replica that has stopped leading may be cut off, and would never see the next record.
	l := r.led.Load()
	if err := l.s.lead(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	return l.wait(ctx, above)
}
