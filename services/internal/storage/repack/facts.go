package repack

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// facts holds the fate and the pins of each shard of a window, in order, as variable-length integers. They are
// read once, so that all passes of a round agree. Nil says that all shards are live and have no pins.
type facts []byte

func (f facts) add(fate plan.Fate, pins []plan.Pin) facts {
	f = binary.AppendUvarint(append(f, byte(fate)), uint64(len(pins)))
	for _, pin := range pins {
		for _, n := range [...]uint64{uint64(pin.ID.Lineage), uint64(pin.ID.Mark), uint64(pin.Next)} {
			f = binary.AppendUvarint(f, n)
		}
	}
	return f
}

// apply sets the fates and the pins of an input, which has the given shards.
func (f facts) apply(in *plan.Input, shards []meta.ShardID) {
	next := func() uint64 {
		n, size := binary.Uvarint(f)
		f = f[size:]
		return n
	}
	fates := map[meta.ShardID]plan.Fate{}
	in.Pins, in.Fate = map[meta.ShardID][]plan.Pin{}, func(id meta.ShardID) plan.Fate { return fates[id] }
	for i := 0; len(f) > 0; i++ {
		id := shards[i]
		if fate := plan.Fate(next()); fate != plan.Live {
			fates[id] = fate
		}
		for range next() {
			mark := pack.MarkID{Lineage: meta.Lineage(next()), Mark: meta.LSN(next())}
			in.Pins[id] = append(in.Pins[id], plan.Pin{ID: mark, Next: meta.Offset(next())})
		}
	}
}

// readFacts reads the facts of a window. It freezes the round if the pins are not known.
func (r *round) readFacts(ctx context.Context, w *window, shards []meta.ShardID) error {
	var pins map[meta.ShardID][]plan.Pin
	if !r.in.Frozen {
		pins, r.in.Frozen = r.pins(ctx, streamsOf(shards))
	}
	deleted, err := r.findDeleted(ctx, shards, pins)
	if err != nil || len(pins)+len(deleted) == 0 {
		return err
	}
	var f facts
	for _, id := range shards {
		f = f.add(deleted[incarnationOf(id)].fate(len(pins[id]) > 0 || r.in.Frozen), pins[id])
	}
	w.facts, w.deleted = slices.Clone(f), len(deleted) > 0
	return nil
}

func streamsOf(shards []meta.ShardID) []meta.StreamName {
	names := make([]meta.StreamName, len(shards))
	for i, id := range shards {
		names[i] = id.Stream
	}
	return slices.Compact(names)
}

// pins returns the marks that snapshots keep of some streams; see Options.Pins. Frozen says that they are not known.
func (r *round) pins(ctx context.Context, streams []meta.StreamName) (_ map[meta.ShardID][]plan.Pin, frozen bool) {
	rows := slices.DeleteFunc(slices.Clone(r.state.Snapshots), func(s catalog.SnapshotRow) bool { return s.State == catalog.SnapshotGone })
	if slices.ContainsFunc(rows, func(s catalog.SnapshotRow) bool { return s.State == catalog.SnapshotTaking }) {
		return nil, true
	}
	pins, err := r.opts.Pins(ctx, rows, streams)
	problem := ""
	if err != nil && !errors.Is(err, ErrWait) && ctx.Err() == nil {
		problem = fmt.Sprintf("no pack is rewritten or deleted, because a snapshot cannot be read: make its objects readable; if they are lost for good, delete the snapshot: %v", err)
	}
	r.report.set(topicSnapshot, problem)
	return pins, err != nil
}
