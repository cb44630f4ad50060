package sdk

import (
	"context"
	"fmt"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// maxShards is the most shards that producers and reads support. Each session tells the server,
// which refuses a larger stream.
const maxShards = 256

// GrowStream adds empty shards to a stream, until it has the given number, at most 256. It changes
// nothing if the stream has that number already. An incarnation other than 0 restricts the call to
// that incarnation. A compacted stream cannot grow.
//
// No record moves, but most keys hash to other shards afterwards. A [Group] finishes the older records of
// a key first. Running producers, reads, groups and queues begin to use the new shards.
func (c *Client) GrowStream(ctx context.Context, stream string, shards uint32, incarnation uint64) (*Stream, error) {
	r, err := call(ctx, c, "add shards to "+stream, always, &varvev1.GrowStreamRequest{Stream: fullName(stream), Incarnation: optional(incarnation), Shards: shards},
		func(e *endpoint, ctx context.Context, r *varvev1.GrowStreamRequest) (*varvev1.GrowStreamResponse, error) {
			return e.growth.GrowStream(ctx, r)
		})
	return r.GetStream(), err
}

// layout is the number of shards by which a set of lanes divides the records. Producer.mu guards it.
type layout struct {
	shards      uint32
	incarnation uint64 // The newest that is known to have this number.
	generation  uint32 // Of the cluster. A restore raises it.
	cluster     string // Its name. A second restore from the same source changes only this.
}

func generationOf(lineage uint64) uint32 { return uint32(lineage >> 32) }

// checkLayout compares a new session of a lane with the lane's layout, and adds lanes if the stream
// has grown. It returns an error if the lane's records were divided for a stream that is gone.
func (p *Producer) checkLayout(l *lane, opened *varvev1.AppendSessionOpened) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	was, shards, generation := l.layout, max(1, opened.GetShards()), generationOf(opened.GetLineage())
	cluster := p.client.directory.name()
	switch {
	case shards != was.shards && opened.GetIncarnation() != was.incarnation:
		return fmt.Errorf("%w: it had %d shards and has %d now", ErrStreamDeleted, was.shards, shards)
	case shards < was.shards && (generation > was.generation || cluster != was.cluster):
		return fmt.Errorf("%w: the stream had %d shards, and was restored with %d", ErrRewound, was.shards, shards)
	}
	// A lower number comes from a broker that has not heard of a growth yet.
	was.incarnation, was.generation = max(was.incarnation, opened.GetIncarnation()), max(was.generation, generation)
	was.cluster = cluster
	p.addLanes(was, shards)
	return nil
}

// noteShards takes the number of shards from an answer in a lane's session.
func (l *lane) noteShards(s *session, shards uint32) {
	if l.p.silent.Load() {
		l.p.silent.Store(false)
	}
	if shards <= s.opened.GetShards() {
		return
	}
	s.opened.Shards = shards
	_ = l.p.checkLayout(l, s.opened) // The lane's next session meets the same error, if there is one.
}

// addLanes raises a layout to the given number of shards. It starts their lanes unless the
// producer has stopped using the layout. The caller holds p.mu.
func (p *Producer) addLanes(to *layout, shards uint32) {
	to.shards = max(to.shards, min(shards, maxShards))
	for p.layout == to && !p.closed && len(p.lanes) < int(to.shards) {
		l := newLane(p, uint32(len(p.lanes)), to)
		p.done.Add(1)
		p.client.lanes.add(l)
		run := func() {
			defer p.done.Done()
			defer p.client.lanes.remove(l)
			l.run(p.ctx)
		}
		if p.client.start(run) {
			p.lanes, p.all = append(p.lanes, l), append(p.all, l)
		} else {
			p.client.lanes.remove(l)
			p.done.Done()
			p.closed = true // so is the client
		}
	}
}

// recountWait is how long an append to an unknown shard waits to learn whether the stream has grown.
const recountWait = 2 * time.Second

// recount asks for the number of shards again, and adds lanes if the stream has grown.
func (p *Producer) recount(ctx context.Context, l *lane) {
	ctx, cancel := context.WithTimeout(ctx, recountWait)
	defer cancel()
	if opened, err := p.ask(ctx, time.Now()); err == nil && p.checkLayout(l, opened) != nil {
		p.forget(l)
	}
}

// prepareForKey precedes a record whose key chooses one of the lanes. Before the first use of added shards, it waits for
// the records that were divided among fewer, which could otherwise be stored after later ones of their keys.
func (p *Producer) prepareForKey(ctx context.Context, lanes []*lane) error {
	if p.silent.Load() && p.silent.Swap(false) {
		p.recount(ctx, lanes[0])
		return errRetired // The caller looks for the lanes again.
	}
	divided := int(p.divided.Load())
	if divided == len(lanes) {
		return nil
	}
	if err := flushLanes(ctx, lanes[:min(divided, len(lanes))]); err != nil {
		return &Error{Op: p.op(), Applied: AppliedNo, Err: fmt.Errorf("stopped waiting for the records from before the stream gained shards: %w", p.explain(err))}
	}
	p.divided.Store(uint32(len(lanes)))
	return nil
}

// forNewShard returns the options for a shard that the stream gained during the read. All of its
// records are newer than the tails at which the read began.
func (r *reading) forNewShard() *reading {
	if !r.relative {
		return r
	}
	own := *r
	own.start, own.last, own.relative = nil, nil, false
	FromStart()(&own)
	return &own
}
