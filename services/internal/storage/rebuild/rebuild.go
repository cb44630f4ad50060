package rebuild

import (
	"cmp"
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// Request says which manifest is lost.
type Request struct {
	Shard meta.ShardID
	tiering.History
	// End, unless it is zero, is where the manifest must end. Otherwise it ends with the last readable object.
	End catalog.Base
	// State, unless it is nil, is used instead of the newest one in the bucket.
	State *replica.State
}

// Manifest returns an outline with a complete state, and the audit that has its segments. Both are nil if the
// request has no end and nothing is readable. The salvager follows the shard's timeline.
func Manifest(ctx context.Context, v *tiering.Salvager, r Request) (o *tiering.Outline, audit *tiering.Audit, err error) {
	if o, err = v.Outline(ctx, r.Shard, r.History); err != nil || o == nil && r.End.IsZero() {
		return nil, nil, err
	}
	if !r.End.IsZero() {
		o = r.stretch(cmp.Or(o, new(tiering.Outline)))
		// The lists of an earlier manifest may name segments that a running cluster is about to delete.
		if audit, err = v.Store().Auditor().CheckSegments(ctx, &o.Manifest, tiering.Inheritance{}); err != nil {
			return nil, nil, err
		}
		if last := audit.LastIntact(); last != nil {
			o.LastTime = max(o.LastTime, last.LastTime)
		}
	}
	state := r.State
	if state == nil && o.State != nil {
		if state, err = replica.DecodeState(o.State); err != nil {
			return nil, nil, err
		}
		if o.TrimUnproven {
			state.ForgetTrims()
		}
	}
	o.Mark = max(o.Mark, o.ArchivedEnd)
	state = replica.SalvageState(state, o.ArchivedEnd-1, o.Mark, o.NextOffset, o.LastTime)
	state.TrimTo(o.StartOffset)
	SetState(&o.Manifest, state)
	if audit == nil {
		audit, err = v.Audit(ctx, o)
	}
	return o, audit, err
}

// stretch makes an outline end where the request does.
func (r Request) stretch(o *tiering.Outline) *tiering.Outline {
	m := tiering.Manifest{
		Shard: r.Shard, Lineage: r.End.Lineage, Mark: r.End.Mark, Epoch: max(o.Epoch, 1), Level: entry.Level,
		ArchivedEnd: min(r.End.Through+1, r.End.Mark), NextOffset: r.End.Next,
	}
	if o.ArchivedEnd > m.ArchivedEnd || o.NextOffset > m.NextOffset { // An earlier lineage went on with other entries.
		o = new(tiering.Outline)
	}
	m.StartOffset, m.State = o.StartOffset, o.State
	o.Manifest = m
	return o
}

// SetState fills in the fields of a manifest that follow from the state at its end.
func SetState(m *tiering.Manifest, state *replica.State) {
	vector := state.Vector()
	m.State, m.Vector = state.Encode(), vector[max(len(vector)-1, 0):]
	m.StartOffset, m.NextOffset = state.StartOffset(), state.NextOffset()
	for _, last := range m.Vector {
		m.Epoch = max(m.Epoch, last.Epoch)
	}
}
