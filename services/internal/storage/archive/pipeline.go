package archive

import (
	"context"
	"iter"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/segment"
)

const (
	// maxPipelineTime is how long a pipeline takes on new segments. Then the round ends, so
	// that merges and changed settings get their turn.
	maxPipelineTime = 30 * time.Second
	// backlogPoll is the shortest time between two looks at a growing backlog.
	backlogPoll = 10 * time.Millisecond
)

// pipeline archives consecutive ranges of one shard. Their segments are uploaded in parallel,
// in as many slots as are free, and their marks are appended in order. A segment is streamed
// from the log, so an upload holds about one block of memory.
type pipeline struct {
	*round
	row          Placement
	stream       catalog.StreamRow
	segmentBytes int64

	flight []*sealedRange // uploading, or waiting for its mark; oldest first
}

// sealedRange is one range of the log on its way to the bucket.
type sealedRange struct {
	replica.Seal
	bytes int64
	cut   bool          // committed entries followed it at the seal
	done  chan struct{} // closed when ref and err are set
	ref   *meta.SegmentRef
	err   error
}

func (p *pipeline) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer p.abort(cancel)
	if _, err := p.start(ctx); err != nil {
		return err
	}
	for began := time.Now(); len(p.flight) > 0; {
		grown, s := p.shard.Changes(), p.t.snapshot()
		if !s.has(flagPaused) && time.Since(began) < maxPipelineTime {
			p.widen(ctx)
		}
		head := p.flight[0]
		select {
		case <-head.done:
			if err := p.commit(ctx, head); err != nil {
				return err
			}
		case <-grown:
			select {
			case <-head.done:
			case <-time.After(backlogPoll):
			}
		}
	}
	return nil
}

// unsealed is the size of the tail that no range in flight covers.
func (p *pipeline) unsealed() int64 {
	bytes := p.a.opts.Log.Tail(p.shard.Status().Number).Bytes
	for _, r := range p.flight {
		bytes -= r.bytes
	}
	return bytes
}

// widen starts further uploads while there is a full segment to upload and a free slot.
func (p *pipeline) widen(ctx context.Context) {
	pool := &p.a.pool
	for p.unsealed() >= p.segmentBytes && pool.borrow(p.task) {
		// After an error the ranges in flight complete, and the next round reports it.
		if started, _ := p.start(ctx); !started {
			pool.giveBack(p.task)
			return
		}
	}
}

// start seals the range that follows those in flight and begins its upload.
func (p *pipeline) start(ctx context.Context) (started bool, err error) {
	seal, vector, ok := p.t.seal()
	var before []byte
	if n := len(p.flight); n > 0 {
		last := p.flight[n-1]
		seal.Start, seal.FirstOffset, before = last.End, last.NextOffset, last.State
		ok = ok && seal.NextOffset > seal.FirstOffset
	}
	if !ok {
		return false, nil
	}
	if err := p.shard.AwaitLogged(ctx, seal.End-1); err != nil {
		return false, err
	}
	r := &sealedRange{done: make(chan struct{})}
	if r.Seal, r.bytes, err = p.shorten(ctx, seal, before); err != nil {
		return false, err
	}
	r.cut = r.End < seal.End
	urgent := p.t.sealed(r.End) || len(p.flight) > 0
	p.flight = append(p.flight, r)
	go func() { // The pipeline waits for r.done before it returns.
		defer close(r.done)
		if r.NextOffset > max(r.FirstOffset, r.StartOffset) {
			r.ref, r.err = p.upload(ctx, r, vector, urgent)
		}
	}()
	return true, nil
}

func (p *pipeline) upload(ctx context.Context, r *sealedRange, vector meta.Vector, urgent bool) (*meta.SegmentRef, error) {
	ref, err := p.a.opts.Store.UploadSegment(ctx, tiering.Sealed{
		Identity: segment.Identity{Shard: p.id, Lineage: p.row.Lineage, Epoch: p.row.Epoch, FirstLSN: r.Start, NextLSN: r.End, Level: r.Level},
		Vector:   vector, State: r.State,
		Entries: func(ctx context.Context) iter.Seq2[entry.Entry, error] {
			return throttle(p.t.log().entries(ctx, r.Start, r.End), p.a.opts.Log.Appended, func() bool { return urgent || p.urgent() })
		},
		Parallel: p.task.lane == laneLarge && p.a.gate.needsParts(p.segmentBytes),
	})
	if err != nil {
		return nil, err
	}
	p.a.gate.bucketAccepted()
	return &ref, nil
}

// commit appends the mark of the oldest range, whose upload has ended, and writes its manifest.
func (p *pipeline) commit(ctx context.Context, r *sealedRange) error {
	if r.err != nil {
		return r.err
	}
	mark := entry.MarkPayload{
		Start: r.Start, End: r.End, Parent: r.Parent, StartOffset: r.StartOffset,
		Level: r.Level, Row: catalog.EncodeStream(p.stream), State: r.State, Segment: r.ref,
	}
	r.ref = nil // From here on, appendMark decides whether the object is garbage.
	if err := p.appendMark(ctx, &mark, p.row.Epoch); err != nil {
		return err
	}
	if err := p.settle(ctx); err != nil {
		return err
	}
	p.flight = p.flight[1:]
	var last moment
	if mark.Segment != nil {
		last = p.a.momentOf(mark.Segment.LastTime)
	}
	p.t.rangeArchived(last, len(p.flight) > 0, r.cut)
	if len(p.flight) > 0 {
		next, _, _ := p.shard.Seal()
		p.flight[0].Parent = next.Parent // The LSN of the mark above was not known at the seal.
	}
	p.a.gate.released()
	if len(p.flight) > 0 {
		p.a.pool.giveBack(p.task)
		p.a.Wake()
		p.a.opts.Log.Reclaim()
		p.applyRetention(ctx)
	}
	return nil
}

// abort ends the uploads that are left after a failure, and makes their ranges due again.
func (p *pipeline) abort(cancel context.CancelFunc) {
	cancel()
	if len(p.flight) == 0 {
		return
	}
	for _, r := range p.flight {
		if <-r.done; r.ref != nil {
			p.a.opts.Store.GiveUp(r.ref.Key)
		}
	}
	p.t.Request(p.flight[len(p.flight)-1].End - 1)
}
