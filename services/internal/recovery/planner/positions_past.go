package planner

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// pastStates finds the earlier positions of one shard. Garbage collection and the compactor keep a superseded
// state until the horizon has passed it, unless that takes too long. Snapshots keep older ones.
type pastStates struct {
	*checker
	shard   *Shard
	horizon meta.Micros

	listed bool
	marks  []tiering.ManifestID // oldest first
	slices map[tiering.ManifestID]*pack.Entry
	states map[tiering.ManifestID]*replica.State // nil if it cannot be read
}

// position returns the newest position of a group that is not ahead of the horizon, or nil if none is known.
func (p *pastStates) position(ctx context.Context, group string) (*replica.Position, error) {
	if err := p.list(ctx); err != nil {
		return nil, err
	}
	safeMark, safe, err := p.safeState(ctx)
	if err != nil {
		return nil, err
	}
	best := positionIn(safe, group)
	if safe == nil {
		if best, err = p.inheritedPosition(ctx, group); err != nil {
			return nil, err
		}
	}
	marks := slices.DeleteFunc(slices.Clone(p.marks), func(id tiering.ManifestID) bool { return later(id, safeMark) == safeMark })
	for len(marks) > 0 { // A busy shard has thousands of marks, and the times of its commits only grow.
		middle := len(marks) / 2
		state, err := p.state(ctx, marks[middle])
		if err != nil {
			return nil, err
		}
		switch found := positionIn(state, group); {
		case state == nil:
			marks = slices.Delete(marks, middle, middle+1)
		case found == nil && state.LastTime() < p.horizon: // The group did not exist then.
			best, marks = nil, marks[middle+1:]
		case found != nil && found.Time < p.horizon:
			best, marks = found, marks[middle+1:]
		default:
			marks = marks[:middle]
		}
	}
	return best, nil
}

// inheritedPosition returns a group's position in the mark that the cluster has continued from, if that precedes
// the horizon of its own generation. If the restore has changed that mark, the search finds the changed one.
func (p *pastStates) inheritedPosition(ctx context.Context, group string) (*replica.Position, error) {
	if p.horizon == earliestHorizon { // The search would find nothing.
		return nil, nil
	}
	if generation := p.shard.Lineage.Generation(); p.mayHaveRewound(generation-1, generation) {
		return nil, nil
	}
	mark := p.shard.continuedMark(p.shard.Lineage)
	state, err := p.state(ctx, mark)
	if err != nil {
		return nil, err
	}
	found := positionIn(state, group)
	if found == nil || found.Time >= p.checker.horizon(mark.Lineage.Generation()) {
		return nil, nil
	}
	return found, nil
}

// startBefore returns an offset below which the shard was trimmed before a group existed. It uses the states that
// the search for the group's position has read.
func (p *pastStates) startBefore(group string) (start meta.Offset) {
	for _, state := range p.states {
		if state != nil && positionIn(state, group) == nil {
			start = max(start, state.StartOffset())
		}
	}
	return start
}

func positionIn(state *replica.State, group string) *replica.Position {
	if state == nil {
		return nil
	}
	if found := state.Positions(group); len(found) > 0 {
		return &found[0]
	}
	return nil
}

// safeState returns a state whose positions are safe whatever their times: that of the plan's snapshot, or else
// that with which the cluster began. It is nil if there is none.
func (p *pastStates) safeState(ctx context.Context) (mark tiering.ManifestID, state *replica.State, err error) {
	sh := p.shard
	switch {
	case p.hasSnapshotPositions(sh):
		mark = markOf(*sh.Captured)
	case sh.stream.bases.Generation == sh.Lineage.Generation():
		mark = sh.initialMark()
	}
	switch progress := sh.capturedProgress; {
	case progress == nil || !p.hasSnapshotPositions(sh):
		state, err = p.state(ctx, mark)
	case len(progress.State) > 0:
		state, err = replica.DecodeState(progress.State)
		p.states[mark] = state
	}
	return mark, state, err
}

// list finds the marks of the shard's history in its last generation. Those of earlier generations may have
// positions that a restore has set back.
func (p *pastStates) list(ctx context.Context) error {
	if p.listed {
		return nil
	}
	sh := p.shard
	superseded, err := p.supersededSlices(ctx)
	if err != nil {
		return err
	}
	p.listed = true
	p.slices = map[tiering.ManifestID]*pack.Entry{}
	p.states = map[tiering.ManifestID]*replica.State{}
	for _, e := range slices.Concat(superseded[sh.Of], sh.Entries) {
		if !e.Stateless {
			p.slices[tiering.ManifestID(e.ID())] = &e
		}
	}
	timeline := sh.timelineOf(sh.Chosen.Lineage)
	p.marks = slices.DeleteFunc(slices.AppendSeq(slices.Clone(sh.manifests), maps.Keys(p.slices)), func(id tiering.ManifestID) bool {
		if id.Lineage.Generation() != sh.Lineage.Generation() {
			return true
		}
		if id.Lineage == sh.Chosen.Lineage {
			return id.Mark > sh.Chosen.Mark
		}
		fork, known := timeline.Find(id.Lineage)
		return !known || fork.Discarded || id.Mark > fork.Mark
	})
	slices.SortFunc(p.marks, func(a, b tiering.ManifestID) int { return pack.MarkID(a).Compare(pack.MarkID(b)) })
	return nil
}

// state returns nil if the object of a mark is gone or damaged.
func (p *pastStates) state(ctx context.Context, id tiering.ManifestID) (*replica.State, error) {
	state, known := p.states[id]
	if known || id.IsZero() {
		return state, nil
	}
	encoded, err := p.load(ctx, id)
	if err == nil {
		state, err = replica.DecodeState(encoded)
	}
	if unreadable(err) {
		state, err = nil, nil
	}
	if state != nil {
		state = state.WithoutProducers()
	}
	p.states[id] = state
	return state, err
}

func (p *pastStates) load(ctx context.Context, id tiering.ManifestID) ([]byte, error) {
	if e := p.slices[id]; e != nil {
		slice, err := p.store.PackIndex().LoadSlice(ctx, e)
		if err != nil {
			return nil, err
		}
		return slice.State, nil
	}
	m, err := p.store.LoadManifest(ctx, p.shard.Of, id)
	if err != nil {
		return nil, err
	}
	return m.State, nil
}

func unreadable(err error) bool {
	return damaged(err) || errors.Is(err, tiering.ErrUnreadable) || errors.Is(err, tiering.ErrPacksMoved)
}

// supersededSlices returns the slices with a state in the packs that the compactor has replaced and not yet deleted.
// Only the first call reads them.
func (p *Plan) supersededSlices(ctx context.Context) (map[meta.ShardID][]pack.Entry, error) {
	select {
	case p.supersededTurn <- struct{}{}:
		defer func() { <-p.supersededTurn }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if p.superseded != nil || p.Packs == nil {
		return p.superseded, nil
	}
	listed, err := p.source.PackIndex().ListPacks(ctx, pack.Folder)
	if err != nil {
		return nil, err
	}
	used := map[pack.Key]bool{}
	for _, ref := range p.Packs.Refs {
		used[ref.Key] = true
	}
	listed = slices.DeleteFunc(listed, func(r pack.Ref) bool { return used[r.Key] || !r.Key.Kind.IsPack() || r.Key.Generation != p.served })

	found := map[meta.ShardID][]pack.Entry{}
	for entries, err := range tiering.Scan(ctx, p.source, slices.Values(listed), nil, p.source.PackIndex().LoadDirectory) {
		if err != nil && !unreadable(err) {
			return nil, err
		}
		for _, e := range entries {
			if !e.Stateless {
				found[e.Shard] = append(found[e.Shard], e)
			}
		}
	}
	p.superseded = found
	return found, nil
}
