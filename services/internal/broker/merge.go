package broker

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
)

// A stream that trickles leaves a small object each time. Runs of them are made into
// larger ones, beside the archiving:
//
//	a new manifest ends in small segments
//	  -> merger: their records, in one object, which takes a while
//	  -> archiver, between two archives: a mark that names it and what it is made of
//	  -> manifest without those -> deleted, once no reader needs them
//
// The object is made of what does not change, so that archives may come in between. The mark
// applies only as the next one, and is not made where its inputs are no longer listed. A stop
// anywhere leaves an object that no mark names, which the next epoch's scan finds.

const (
	mostMerging  = 64               // shards that wait for the merger; others are met after their next archive
	mergeTimeout = 10 * time.Minute // of one object, outages of the bucket included
)

// merging is a merge under way.
type merging struct {
	cancel func()
	epoch  meta.Epoch      // in which the object is made
	into   meta.SegmentRef // zero until it is in the bucket
	inputs []string
}

// ready reports whether the object waits for its mark. The shard's lock is held.
func (g *merging) ready() bool { return g != nil && g.into.Key != "" }

// mergeable are the segments that are worth being one now. s.mu is held.
func (s *shard) mergeable() []meta.SegmentRef {
	m, c := s.tier.manifest, s.config()
	if s.gone != nil || s.tier.merging != nil || s.tier.retire || m == nil || m.Lineage != s.row.Lineage || !s.serving.Load() || s.b.pressure.Load() {
		return nil
	}
	return m.Mergeable(c.SegmentBytes, retention(c))
}

// mergeSoon has the merger look at the shard, if it has the time.
func (s *shard) mergeSoon() {
	s.mu.Lock()
	worth := len(s.mergeable()) > 0
	s.mu.Unlock()
	if !worth {
		return
	}
	select {
	case s.b.merges <- s:
	default:
	}
}

// merger makes one object of many, for one shard at a time.
func (b *Broker) merger(ctx context.Context) error {
	for {
		select {
		case s := <-b.merges:
			b.runMerge(ctx, s)
		case <-ctx.Done():
			return nil
		}
	}
}

// merge makes the object and leaves the mark to an archiver.
func (s *shard) merge(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, mergeTimeout)
	defer cancel()
	s.mu.Lock()
	run, m := s.mergeable(), s.tier.manifest
	if len(run) == 0 {
		s.mu.Unlock()
		return nil
	}
	g := &merging{cancel: cancel, epoch: s.row.Epoch}
	s.tier.merging = g
	s.mu.Unlock()
	into, err := s.b.opts.Store.Merge(ctx, m, g.epoch, run)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.tier.merging = nil
		return err
	}
	for i := range run {
		g.inputs = append(g.inputs, run[i].Key)
	}
	g.into = into
	s.attend()
	poke(s.b.sealUp)
	return nil
}

// replace has the manifest list a merged segment in the place of what it is made of.
func (s *shard) replace(ctx context.Context) error {
	s.mu.Lock()
	g, m, vector := s.tier.merging, s.tier.manifest, s.durable.Vector()
	if !g.ready() {
		s.mu.Unlock()
		return nil
	}
	s.tier.merging = nil
	s.mu.Unlock()
	p := entry.MarkPayload{
		Start: m.ArchivedEnd, End: m.ArchivedEnd, Parent: m.Mark, StartOffset: m.StartOffset,
		Level: m.Level, Row: m.Row, State: m.State, Segment: &g.into, Inputs: g.inputs,
	}
	// What was trimmed meanwhile is listed no more. A mark that no manifest can be made of
	// would be in the way of all after it.
	head := entry.Header{Lineage: m.Lineage, Epoch: g.epoch, LSN: m.Mark + 1}
	if _, err := tiering.Next(s.id, m, head, &p, vector); err != nil && !s.b.opts.Twins.MergeGone {
		s.b.opts.Store.GiveUp(g.into.Key)
		return nil
	}
	if err := s.appendMark(ctx, &p, g.epoch); errors.Is(err, meta.ErrConflict) {
		return nil // another epoch, or another mark; the next archive sees to it
	} else if err != nil {
		return err
	}
	return s.settle(ctx)
}
