package compaction

import (
	"context"
	"fmt"
	"hash/maphash"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/tiering"
)

// unpack moves the records below an offset that a manifest has in packs into segments, oldest first. It removes none.
func (j *Job) unpack(ctx context.Context, m *tiering.Manifest, below meta.Offset) (*tiering.Manifest, error) {
	for len(m.Packed) > 0 && m.Packed[0].First < below {
		out, inputs, err := j.Store.UploadUnpacked(ctx, m, j.Epoch, j.Policy.Retention)
		if err != nil {
			return nil, err
		}
		if err := j.verifyCopy(ctx, m, &out); err != nil {
			j.Store.GiveUp(out.Key)
			return nil, fmt.Errorf("verify segment %s, whose records stay in packs: %w", out.Key, err)
		}
		change := Change{State: stateOf(m), Output: &out, Inputs: inputs}
		change.State.Goal = max(change.State.Goal, out.NextOffset)
		if m, err = j.Commit(ctx, []Change{change}); err != nil {
			return nil, err
		}
		if len(m.Packed) > 0 && m.Packed[0].First < out.NextOffset {
			return nil, meta.Errorf(meta.ErrConflict, "the mark of segment %s had no effect", out.Key)
		}
	}
	return m, nil
}

// verifyCopy compares a new segment with the records that a manifest has at the same offsets.
func (j *Job) verifyCopy(ctx context.Context, m *tiering.Manifest, out *meta.SegmentRef) error {
	p := &pass{Job: j, seed: maphash.MakeSeed()}
	var want digest
	for e, err := range j.Store.Batches(ctx, m, tiering.OffsetRange{First: out.FirstOffset, Next: out.NextOffset}) {
		if err == nil {
			err = j.views(e.Payload, func(r *batch.View) bool {
				want.add(p.seed, &e, r)
				return true
			})
		}
		if err != nil {
			return err
		}
	}
	return p.verify(ctx, out, want)
}
