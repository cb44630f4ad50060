package archive

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
)

// A stream with little traffic leaves a small segment in every round. Runs of such segments
// are merged into larger ones:
//
//	a new manifest ends in small segments
//	  -> the merger uploads their records as one segment, while rounds go on
//	  -> a round appends a mark that names the new segment and its inputs
//	  -> the next manifest omits the inputs -> they are deleted once no reader needs them
//
// The inputs never change, so rounds may run during a merge. The mark applies only as the next
// one, and is not appended if the manifest no longer lists its inputs. A stop at any point
// leaves an object that no mark names, which the scan of the next epoch finds.

const mergeTimeout = 10 * time.Minute // It includes outages of the bucket.

// merge is a merge under way. The tracker's lock guards output.
type merge struct {
	cancel   func()
	epoch    meta.Epoch        // in which the output is uploaded
	manifest *tiering.Manifest // that lists the inputs
	inputs   []meta.SegmentRef
	output   meta.SegmentRef // zero until it is in the bucket
}

// ready reports whether the output waits for its mark.
func (m *merge) ready() bool { return m != nil && m.output.Key != "" }

// planMerge returns the merge that is worth doing now, or nil. If cancel is not nil, the merge
// is recorded as under way.
func (t *Tracker) planMerge(cancel func()) *merge {
	st, pressed := t.shard.Status(), t.a.opts.Log.UnderPressure()
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.manifest
	if pressed || !t.has(flagServing) || t.has(flagRetire) || t.snapshotLocked().merging || m == nil || m.Lineage != st.Row.Lineage {
		return nil
	}
	keep := retentionOf(st.Config)
	// Compaction waits for the last record of a segment. A merged one spans an eighth of this age.
	if age := 2 * st.Config.CompactionWindow(); age > 0 && (keep.Age == 0 || age < keep.Age) {
		keep.Age = age
	}
	inputs := m.Mergeable(st.Config.SegmentBytes, keep)
	if len(inputs) == 0 {
		return nil
	}
	planned := &merge{cancel: cancel, epoch: st.Row.Epoch, manifest: m, inputs: inputs}
	if cancel != nil {
		t.merge = planned
	}
	return planned
}

// mergeUploaded records the result of a merge's upload. After a success, the shard is due.
func (t *Tracker) mergeUploaded(output meta.SegmentRef, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil {
		t.merge = nil
		return
	}
	t.merge.output = output
	t.enlistLocked()
	t.a.Wake()
}

// takeMerge removes and returns a merge that waits for its mark, or nil.
func (t *Tracker) takeMerge() *merge {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.merge
	if !m.ready() {
		return nil
	}
	t.merge = nil
	return m
}

// queueMerge submits a merge to the upload pool if the shard has segments to merge.
func (r *round) queueMerge() {
	a, t := r.a, r.t
	planned := t.planMerge(nil)
	if s := t.snapshot(); planned == nil || s.has(flagMergeQueued) {
		return
	}
	lane, bytes := laneSmallMerge, int64(0)
	for _, in := range planned.inputs {
		bytes += in.Size
	}
	if bytes >= largeTail {
		lane = laneLargeMerge
	}
	t.setFlags(flagMergeQueued, true)
	a.pool.submit(&uploadTask{lane: lane, rank: a.clock.now(), run: func(ctx context.Context) {
		t.setFlags(flagMergeQueued, false)
		a.uploadMerge(ctx, t)
	}})
}

// uploadMerge uploads the merged segment and leaves its mark to a round.
func (a *Archiver) uploadMerge(ctx context.Context, t *Tracker) {
	ctx, cancel := tiering.WithStallTimeout(ctx, mergeTimeout)
	defer cancel()
	id := t.shard.ID()
	var err error
	a.uploaders.add(id, 1) // This comes first, so a purge sees every merge that may begin.
	if m := t.planMerge(cancel); m != nil {
		var output meta.SegmentRef
		output, err = a.opts.Store.Merge(ctx, m.manifest, m.epoch, m.inputs)
		t.mergeUploaded(output, err)
	}
	a.uploaders.add(id, -1)
	if s := t.snapshot(); s.has(flagEnded) {
		a.opts.Host.PurgeSoon() // The purge waits until the shard's uploads have ended.
	} else if err != nil && a.opts.Group.Context().Err() == nil {
		a.metrics.failures.Inc()
		a.opts.Logger.Warn("merging small segments failed; it is retried after the next upload", "shard", id.String(), "error", err)
	}
}

// markMerge has the manifest list a merged segment in place of its inputs.
func (r *round) markMerge(ctx context.Context) error {
	merged := r.t.takeMerge()
	if merged == nil {
		return nil
	}
	m := r.t.cachedManifest()
	p := entry.MarkPayload{
		Start: m.ArchivedEnd, End: m.ArchivedEnd, Parent: m.Mark, StartOffset: m.StartOffset,
		Level: m.Level, Row: m.Row, State: m.State, Segment: &merged.output,
	}
	for i := range merged.inputs {
		p.Inputs = append(p.Inputs, merged.inputs[i].Key)
	}
	// Inputs that were trimmed meanwhile are no longer listed. A mark from which no manifest can
	// be built would block all later marks.
	head := entry.Header{Lineage: m.Lineage, Epoch: merged.epoch, LSN: m.Mark + 1}
	if _, err := tiering.Next(r.id, m, head, &p, r.shard.Replica().Vector); err != nil && !r.a.opts.MergeUnlisted {
		r.a.opts.Store.GiveUp(merged.output.Key)
		return nil
	}
	if err := r.appendMark(ctx, &p, merged.epoch); errors.Is(err, meta.ErrConflict) {
		return nil // The epoch or the last mark has changed. The next round plans another merge.
	} else if err != nil {
		return err
	}
	return r.settle(ctx)
}
