package broker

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
	s            *shard
	task         *uploadTask
	row          placing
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
		p.s.mu.Lock()
		grown, paused := p.s.changes(), p.s.tier.paused
		p.s.mu.Unlock()
		if !paused && time.Since(began) < maxPipelineTime {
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

// backlog is the size of the tail that no range in flight covers.
func (p *pipeline) backlog() int64 {
	p.s.mu.Lock()
	bytes := p.s.b.log.Tail(p.s.number).Bytes
	p.s.mu.Unlock()
	for _, r := range p.flight {
		bytes -= r.bytes
	}
	return bytes
}

// widen starts further uploads while there is a full segment to upload and a free slot.
func (p *pipeline) widen(ctx context.Context) {
	pool := &p.s.b.uploads
	for p.backlog() >= p.segmentBytes && pool.borrow(p.task) {
		// After an error the ranges in flight complete, and the next round reports it.
		if started, _ := p.start(ctx); !started {
			pool.giveBack(p.task)
			return
		}
	}
}

// start seals the range that follows those in flight and begins its upload.
func (p *pipeline) start(ctx context.Context) (started bool, err error) {
	s := p.s
	s.mu.Lock()
	seal, ok := s.core().Seal()
	vector := s.durable.Vector()
	s.mu.Unlock()
	var before []byte
	if n := len(p.flight); n > 0 {
		last := p.flight[n-1]
		seal.Start, seal.FirstOffset, before = last.End, last.NextOffset, last.State
		ok = ok && seal.NextOffset > seal.FirstOffset
	}
	if !ok {
		return false, nil
	}
	if err := s.onDisk(ctx, seal.End-1); err != nil {
		return false, err
	}
	r := &sealedRange{done: make(chan struct{})}
	if r.Seal, r.bytes, err = s.shorten(ctx, seal, before, p.backlog(), p.segmentBytes); err != nil {
		return false, err
	}
	r.cut = r.End < seal.End
	s.mu.Lock()
	hurry := s.tier.wanted != 0 || len(p.flight) > 0
	if round := s.tier.round; round.oldest == 0 {
		round.oldest = s.tier.dirty
	}
	s.sealed(r.End)
	s.mu.Unlock()
	p.flight = append(p.flight, r)
	go func() { // The pipeline waits for r.done before it returns.
		defer close(r.done)
		if r.NextOffset > max(r.FirstOffset, r.StartOffset) {
			r.ref, r.err = p.upload(ctx, r, vector, hurry)
		}
	}()
	return true, nil
}

func (p *pipeline) upload(ctx context.Context, r *sealedRange, vector meta.Vector, hurry bool) (*meta.SegmentRef, error) {
	s := p.s
	ref, err := s.b.opts.Store.UploadSegment(ctx, tiering.Sealed{
		Identity: segment.Identity{Shard: s.id, Lineage: p.row.Lineage, Epoch: p.row.Epoch, FirstLSN: r.Start, NextLSN: r.End, Level: r.Level},
		Vector:   vector, State: r.State,
		Entries: func(ctx context.Context) iter.Seq2[entry.Entry, error] {
			return leisurely(s.entries(ctx, r.Start, r.End), s.b.logged.Load, func() bool { return hurry || s.hurried() })
		},
		Parallel: p.task.lane == laneLarge && s.b.gate.needsParts(p.segmentBytes),
	})
	if err != nil {
		return nil, err
	}
	s.b.gate.bucketAccepted()
	return &ref, nil
}

// commit appends the mark of the oldest range, whose upload has ended, and writes its manifest.
func (p *pipeline) commit(ctx context.Context, r *sealedRange) error {
	if r.err != nil {
		return r.err
	}
	s := p.s
	mark := entry.MarkPayload{
		Start: r.Start, End: r.End, Parent: r.Parent, StartOffset: r.StartOffset,
		Level: r.Level, Row: catalog.EncodeStream(p.stream), State: r.State, Segment: r.ref,
	}
	r.ref = nil // From here on, appendMark decides whether the object is garbage.
	if err := s.appendMark(ctx, &mark, p.row.Epoch); err != nil {
		return err
	}
	if err := s.settle(ctx); err != nil {
		return err
	}
	p.flight = p.flight[1:]
	s.mu.Lock()
	s.tier.round.oldest, s.tier.round.err = 0, nil
	if len(p.flight) > 0 {
		next, _ := s.core().Seal()
		p.flight[0].Parent = next.Parent // The LSN of the mark above was not known at the seal.
	}
	if mark.Segment != nil { // The next record is about as old as the segment's last one.
		if last := s.b.momentOf(mark.Segment.LastTime); len(p.flight) > 0 {
			s.tier.round.oldest = last
		} else if r.cut && last != 0 && s.tier.dirty != 0 {
			s.tier.dirty = min(s.tier.dirty, last)
		}
	}
	s.mu.Unlock()
	s.b.gate.released()
	if len(p.flight) > 0 {
		s.b.uploads.giveBack(p.task)
		s.b.kick() // A checkpoint frees the space.
		s.applyRetention(ctx)
	}
	return nil
}

// abort ends the uploads that are left after a failure, and makes their ranges due again.
func (p *pipeline) abort(cancel context.CancelFunc) {
	cancel()
	if len(p.flight) == 0 {
		return
	}
	s := p.s
	for _, r := range p.flight {
		if <-r.done; r.ref != nil {
			s.b.opts.Store.GiveUp(r.ref.Key)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tier.dirty == 0 {
		s.soil()
	}
	s.want(p.flight[len(p.flight)-1].End - 1)
}
