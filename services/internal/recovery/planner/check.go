package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// checker checks the objects of one batch.
type checker struct {
	*Plan
	salvager *tiering.Salvager
	store    *tiering.Store // the salvager's
	// soundSlices has the shards of which every slice was read and verified.
	soundSlices map[meta.ShardID]bool
}

// catchUps is how often a shard's check begins again with a newer manifest.
const catchUps = 3

// check completes the decided streams by what their objects say.
func (p *Plan) check(ctx context.Context, streams []*Stream) error {
	shards, timelines := p.candidates(streams), map[meta.ShardID]meta.Timeline{}
	for _, sh := range shards {
		if timelines[sh.Of] = sh.timelineOf(sh.Chosen.Lineage); sh.open {
			timelines[sh.Of] = sh.timelineOf(sh.lastSegment.Lineage)
		}
	}
	v := salvager(p.source, p.Packs, entriesOf(shards))
	defer v.Close()
	v.Follow(timelines)
	v.ChargeTo(p.bulk)
	c := &checker{p, v, v.Store(), map[meta.ShardID]bool{}}
	if err := c.readSlices(ctx, shards); err != nil {
		return err
	}
	if err := forEach(ctx, parallel, shards, func(ctx context.Context, sh *Shard) error {
		for _, step := range []func(context.Context, *Shard) error{c.readNewest, c.findTrimmed, c.findTorn, c.setBack, c.findBeyond} {
			if err := step(ctx, sh); err != nil {
				return fmt.Errorf("stream %s: %w", sh.Of.Stream, err)
			}
		}
		return nil
	}); err != nil {
		return err
	}
	for _, s := range streams {
		if s.Fate.restores() {
			p.chooseSettings(s)
		}
	}
	return forEach(ctx, parallel, streams, c.checkClosed)
}

// readSlices verifies the slices of the shards whose records are to be read. A pack is sorted by shard, so it
// has those of a batch side by side.
func (c *checker) readSlices(ctx context.Context, shards []*Shard) error {
	var entries []*pack.Entry
	for _, sh := range shards {
		if c.opts.Deep == nil || !c.opts.Deep(sh.Of) || sh.known != nil && sh.known.Read {
			continue
		}
		c.soundSlices[sh.Of] = true
		for i := range sh.Entries {
			entries = append(entries, &sh.Entries[i])
		}
	}
	slices.SortFunc(entries, compareAddresses)
	return c.salvager.SliceBodies(ctx, entries, func(i int, body []byte, err error) error {
		if err == nil && len(body) > 0 {
			_, err = entries[i].Open(body)
		}
		if damaged(err) || errors.Is(err, bucket.ErrRefused) || errors.Is(err, tiering.ErrUnreadable) {
			delete(c.soundSlices, entries[i].Shard) // The shard's examination finds out whether it needs the slice.
			return nil
		}
		return err
	})
}

func compareAddresses(a, b *pack.Entry) int {
	return cmp.Or(a.Pack.Compare(b.Pack), cmp.Compare(a.At, b.At))
}

// readNewest is readShard that follows a running cluster, which may have superseded the mark since the inventory.
func (c *checker) readNewest(ctx context.Context, sh *Shard) error {
	defer c.branch(sh)
	for attempt, decided := 0, *sh; ; attempt++ {
		err := c.readShard(ctx, sh)
		if err != nil || len(sh.Losses) == 0 || sh.pinned || sh.Chosen.Lineage != sh.current.Lineage || c.opts.Resumed || attempt == catchUps {
			return err
		}
		m, err := c.store.Newest(ctx, sh.Of, sh.Chosen.Lineage, tiering.ManifestID{})
		if err != nil || m == nil || m.Mark <= sh.Chosen.Mark {
			return nil // The next round decides whether the losses are real.
		}
		*sh = decided
		sh.Chosen = m.ID()
	}
}

func (c *checker) readShard(ctx context.Context, sh *Shard) error {
	if sh.unreached && c.Exact && c.onlyCaptured() {
		why := fmt.Sprintf("snapshot %s could not reach the shard, so records from offset %d on may be missing", c.Snapshot.ID, sh.Captured.Next)
		sh.Losses = append(sh.Losses, tiering.Loss{Shard: sh.Of, Why: why})
	}
	sh.Read = c.opts.Deep != nil && c.opts.Deep(sh.Of)
	sound, err := c.describe(ctx, sh)
	if err != nil {
		return err
	}
	history := tiering.History{Through: sh.Chosen, Fresh: meta.NewLineage(sh.stream.bases.Generation, 0)}
	if sh.open && sh.lastSegment.Mark >= sh.ArchivedEnd {
		history.Through, sound = tiering.ManifestID{Lineage: sh.lastSegment.Lineage, Mark: math.MaxInt64}, false
	}
	if sound && sh.progress == nil && sh.tail == nil {
		return nil
	}
	m, err := c.examine(ctx, sh, history, sound)
	if err != nil {
		return err
	}
	var captured *participant.State
	if m != nil && sh.progress != nil {
		if captured, err = replica.DecodeTransactions(m.State); err != nil {
			return err
		}
		if m.State, err = replica.RewindEncoded(m.State, sh.progress.State); err != nil {
			return err
		}
		sh.Changed = m
	}
	return c.addTail(sh, m, captured)
}

// describe sums up the chosen mark, and reports whether nothing more has to be checked.
func (c *checker) describe(ctx context.Context, sh *Shard) (sound bool, _ error) {
	if sh.Chosen.IsZero() {
		return true, nil
	}
	switch was := sh.known; {
	case was == nil || sh.Read && !was.Read:
	case was.ID() != sh.Chosen && c.opts.Goal.inspects() && !c.Exact && sh.tail == nil: // One sound state is enough.
		sh.PastShard, sh.Chosen, sh.open = was.PastShard, was.ID(), false
		return true, nil
	case was.ID() == sh.Chosen:
		sh.PastShard = was.PastShard
		entries, err := c.store.PackIndex().Slices(ctx, sh.Of)
		return len(gapsIn(entries, sh.Packed)) == 0 && (!sh.Derived || plan.State(entries, pack.MarkID(sh.Chosen)) != nil), err
	}
	m, err := c.describeMark(ctx, sh, sh.Chosen)
	if err == nil {
		sh.PastShard, sound, err = c.salvager.Measure(ctx, m)
	}
	if err == nil {
		for ref, failed := range c.store.Segments(ctx, m, m.StartOffset) {
			sound, err = sound && sh.sizes[ref.Key] == ref.Size, failed
			if sound && failed == nil && c.opts.Pieces != nil {
				c.opts.Pieces(tiering.Piece{Shard: sh.Of, Segment: &ref})
			}
		}
		c.offerSlices(sh, m.StartOffset)
	}
	if err == nil && sound && sh.Read {
		if sound = c.soundSlices[sh.Of]; sound {
			sound, err = c.salvager.SegmentsIntact(ctx, m)
		}
	}
	if damaged(err) {
		return false, nil
	}
	return sound, err
}

// offerSlices passes copies to [Options.Pieces], which may keep them beyond the batch.
func (c *checker) offerSlices(sh *Shard, start meta.Offset) {
	if c.opts.Pieces == nil {
		return
	}
	for _, e := range sh.Entries {
		if e.RecordBytes() > 0 && e.NextOffset > start {
			c.opts.Pieces(tiering.Piece{Shard: sh.Of, Slice: &e})
		}
	}
}

func (c *checker) describeMark(ctx context.Context, sh *Shard, mark tiering.ManifestID) (*tiering.Manifest, error) {
	return c.salvager.Describe(ctx, sh.Of, mark, slices.Contains(sh.manifests, mark))
}

// gapsIn returns the parts of packed ranges that no entry holds.
func gapsIn(entries []pack.Entry, ranges []tiering.PackedRange) (gaps []tiering.PackedRange) {
	for _, r := range ranges {
		for _, gap := range plan.Gaps(entries, r.Lineage, plan.Range{First: r.First, Next: r.Next}) {
			gaps = append(gaps, tiering.PackedRange{Lineage: r.Lineage, First: gap.First, Next: gap.Next})
		}
	}
	return gaps
}
