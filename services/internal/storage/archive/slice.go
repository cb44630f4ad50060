package archive

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// A shared round puts a small tail into a pack:
//
//	seal -> read the range into a slice -> commit a slice mark -> hand the slice to the packer
//	  ... the pack is uploaded ...
//	commit the confirmation -> the shard's other work
//
// The round has no goroutine while it waits for its pack, so thousands can wait for the same one.
// The range is read before it is marked, because a mark whose records cannot be read would block
// all later ones.

// These errors end a step of a round, and are not failures.
var (
	errOwnSegment = errors.New("the tail needs its own segment and manifest")
	errParked     = errors.New("the round continues after the upload of its pack")
	errDeferred   = errors.New("the round cannot go on, and must be admitted again")
)

// repeatTimeout bounds how long the mark of [round.repeatTrim] delays a confirmation.
const repeatTimeout = 2 * time.Second

// sliceState is the part of a round that concerns its slice.
type sliceState struct {
	awaited bool        // a client waits for the round
	mayPark bool        // nothing but [round.maintain] follows the slice that is being stored
	parked  *packMember // set with errParked

	dismissed atomic.Bool                // the round has lost its admission
	held      atomic.Pointer[pack.Slice] // while its mark is being committed
}

// dismiss takes the admission from a round that has long waited for a quorum or for space in the log, so that
// it does not hold up the others. A mark that waits for a full follower still counts.
func (r *round) dismiss() {
	if r.shared {
		r.dismissed.Store(true)
		r.held.Store(nil)
		r.a.packer.release(r.t, r.a.opts.Host.FollowersFull())
		r.a.Wake()
	}
}

// archiveSlice archives what is committed now as a slice, or returns errOwnSegment. The shard has no
// unconfirmed mark.
func (r *round) archiveSlice(ctx context.Context) error {
	st := r.shard.Status()
	stream, known := r.shard.StreamRow()
	seal, vector, ok := r.t.seal()
	if !ok {
		return nil
	}
	// The followers may have committed entries that do not count towards the tail here yet.
	if err := r.shard.AwaitLogged(ctx, seal.End-1); err != nil {
		return err
	}
	if !known || !r.a.shares(&st, r.a.opts.Log.Tail(st.Number).Bytes) || r.shard.Replica().Corruption != nil {
		return errOwnSegment
	}
	// A slice would name the rebuilt manifest, of which other brokers may have cached the old content.
	if s := r.t.snapshot(); s.has(flagOwesManifest) {
		return errOwnSegment
	}
	// A former leader's mark may have committed since the round settled the others. The confirmation
	// of a later mark would cover it, although its slice is not in the bucket.
	if len(r.shard.Replica().Pending) > 0 {
		return errDeferred
	}
	parent, err := r.t.sealParent(ctx, seal)
	if err != nil {
		return err
	}
	mark := &entry.MarkPayload{
		Start: seal.Start, End: seal.End, Parent: seal.Parent, StartOffset: seal.StartOffset,
		Level: seal.Level, Row: catalog.EncodeStream(stream), State: seal.State, Slice: sliceAfter(parent, seal.FirstOffset, seal.NextOffset),
	}
	if parent != nil {
		r.t.cacheManifest(parent)
		// Only a manifest object lets garbage collection delete a segment.
		if trimsSegment(parent, seal.StartOffset) {
			return errOwnSegment
		}
	}
	if r.mayPark && r.dismissed.Load() {
		return errDeferred
	}
	r.awaited = r.t.sealed(seal.End) || r.awaited
	m, slice, err := r.markSlice(ctx, st.Row, parent, mark, vector)
	switch {
	case err != nil:
		r.t.Request(seal.End - 1)
		return err
	case slice != nil:
		return r.storeSlice(ctx, m, mark, slice)
	case r.mayPark:
		return errDeferred
	}
	return r.settle(ctx)
}

// markSlice reads a mark's range and commits the mark. It returns the mark's derived manifest and its
// slice, which is nil if the round has stalled meanwhile.
func (r *round) markSlice(ctx context.Context, row Placement, parent *tiering.Manifest, mark *entry.MarkPayload, vector meta.Vector) (*tiering.Manifest, *pack.Slice, error) {
	// The mark's LSN is not known yet. Nothing but its name depends on it.
	head := entry.Header{Lineage: row.Lineage, Epoch: row.Epoch, LSN: max(mark.End, mark.Parent+1)}
	step, err := tiering.Next(r.id, parent, head, mark, vector)
	if err != nil {
		return nil, nil, err
	}
	slice, err := r.readSlice(ctx, head, mark, vector)
	if err != nil {
		return nil, nil, err
	}
	r.held.Store(slice)
	defer r.held.Store(nil)
	lsn, err := r.appendSliceMark(ctx, mark, row.Epoch)
	if slice = r.held.Load(); err != nil || slice == nil {
		return nil, nil, err
	}
	step.Manifest.Mark, slice.FirstMark, slice.Mark = lsn, lsn, lsn
	return step.Manifest, slice, nil
}

// appendSliceMark commits a slice mark in an epoch and returns its LSN. Such a mark frees nothing
// before its pack is stored, so it must not take the last of the log's space.
func (r *round) appendSliceMark(ctx context.Context, mark *entry.MarkPayload, epoch meta.Epoch) (meta.LSN, error) {
	payload := mark.Encode()
	if r.a.gate.usage() > logLow {
		if err := r.a.opts.Host.AwaitMarkRoom(ctx, int64(len(payload))); err != nil {
			return 0, err
		}
	}
	return r.commitMark(ctx, payload, epoch)
}

// commitMark commits an encoded mark that names no new object, and returns its LSN.
func (r *round) commitMark(ctx context.Context, payload []byte, epoch meta.Epoch) (meta.LSN, error) {
	answer, err := r.shard.Propose(ctx, &replica.Propose{Kind: replica.ProposeMark, Bytes: payload, Epoch: epoch}, int64(len(payload)))
	if err == nil && answer.NoEffect {
		err = meta.Errorf(meta.ErrConflict, "shard %s: the archive mark at LSN %d had no effect", r.id, answer.LSN)
	}
	return answer.LSN, err
}

// readSlice makes the slice of a mark from the log.
func (r *round) readSlice(ctx context.Context, head entry.Header, mark *entry.MarkPayload, vector meta.Vector) (*pack.Slice, error) {
	if mark.Slice.NextOffset <= max(mark.Slice.FirstOffset, mark.StartOffset) {
		return tiering.NewSlice(r.id, head, mark, vector, nil)
	}
	// The tail includes the range. It is much larger only if the mark has long been unconfirmed.
	room := r.a.opts.Buffers.Get(int(min(r.a.opts.Log.Tail(r.shard.Status().Number).Bytes, packBytes/2)))
	pauses := spreadPauses(r.shard.Status().Config.SegmentAge)
	entries := spread(r.t.log().entries(ctx, mark.Start, mark.End), pauses, r.a.opts.Log.Appended, func() { r.pauseSlice(ctx) })
	return tiering.NewSliceIn(room, r.id, head, mark, vector, entries)
}

// settleSlice stores and confirms the slice of a committed mark.
func (r *round) settleSlice(ctx context.Context, parent *tiering.Manifest, head entry.Header, mark *entry.MarkPayload, vector meta.Vector) error {
	// An abandon has moved the parent to the new lineage if it was unconfirmed too.
	mark.Slice = sliceAfter(parent, mark.Slice.FirstOffset, mark.Slice.NextOffset)
	step, err := tiering.Next(r.id, parent, head, mark, vector)
	if err != nil {
		return err
	}
	slice, err := r.readSlice(ctx, head, mark, vector)
	if err != nil {
		return err
	}
	return r.storeSlice(ctx, step.Manifest, mark, slice)
}

// storeAgain is settleSlice for a mark of which the bucket has a slice, with the manifest m. The records
// of that slice may be damaged, so they are taken from the log. The new slice belongs to the shard's present lineage.
func (r *round) storeAgain(ctx context.Context, m *tiering.Manifest, head entry.Header, mark *entry.MarkPayload, vector meta.Vector) error {
	head.Lineage, mark.Slice.ParentLineage = r.shard.Status().Row.Lineage, cmp.Or(m.Parent.Lineage, m.Lineage)
	mark.Slice.ManifestLineage, mark.Slice.ManifestMark = m.Stored.Lineage, m.Stored.Mark
	slice, err := r.readSlice(ctx, head, mark, vector)
	if err == nil && m.Lineage != head.Lineage {
		m, err = tiering.Derive(m, &slice.Header, m.State)
	}
	if err != nil {
		return err
	}
	return r.storeSlice(ctx, m, mark, slice)
}

// storeSlice has a slice uploaded, and confirms its mark. It returns errParked if it leaves that to
// [round.resume].
func (r *round) storeSlice(ctx context.Context, m *tiering.Manifest, mark *entry.MarkPayload, slice *pack.Slice) error {
	if s := r.t.snapshot(); s.wanted != 0 || s.has(flagRetire) { // A shard that has closed takes no appends until then.
		r.a.shared.noteAwaited(r.a.clock.now())
	}
	member := &packMember{t: r.t, slice: slice, awaited: r.awaited, parked: r.mayPark}
	confirm := func(ctx context.Context, uploadErr error) error {
		if uploadErr != nil {
			return uploadErr
		}
		r.t.cacheManifest(m) // The confirmation lets the log drop the entries.
		if err := r.confirm(ctx, m, mark, false); err != nil {
			return err
		}
		r.t.rangeArchived(0, false, false)
		r.a.gate.released()
		return nil
	}
	if member.parked {
		member.done = func(err error) { r.resume(func(ctx context.Context) error { return confirm(ctx, err) }) }
		r.parked = member
		return errParked
	}
	uploaded := make(chan error, 1)
	member.awaited = member.awaited || !r.shared // The round holds a slot for uploads.
	member.done = func(err error) { uploaded <- err }
	r.a.packer.add(member)
	select {
	case err := <-uploaded:
		return confirm(ctx, err)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// resume queues the rest of a parked round, whose slice no longer takes memory.
func (r *round) resume(confirm func(context.Context) error) {
	r.a.packer.release(r.t, true)
	task := r.newTask(laneConfirm, func(ctx context.Context) {
		r.end(ctx, r.cancellable(ctx, func(ctx context.Context) error {
			if err := confirm(ctx); err != nil {
				return err
			}
			return r.maintain(ctx)
		}))
	})
	r.t.continueIn(task)
	r.a.pool.submit(task)
}

// repeatTrim appends a slice mark without records if manifest m trims or replaces records in packs, because the
// compactor learns of trims from slices alone. The mark precedes the confirmation of m, so a leader
// that takes over at any point finds one of the two unconfirmed.
//
// If the log has no space for the mark, sliceDue is true. The confirmation must then say so, and the
// shard's next mark carries the trim.
func (r *round) repeatTrim(ctx context.Context, parent, m *tiering.Manifest) (sliceDue bool, err error) {
	if parent == nil || !dropsPacked(parent, m) && !r.owesSlice(ctx, parent, m.Mark) {
		return false, nil
	}
	if r.shard.Replica().LastMark != m.Mark {
		return false, nil // An earlier attempt has appended the mark. No other may follow an unconfirmed one.
	}
	mark := &entry.MarkPayload{
		Start: m.ArchivedEnd, End: m.ArchivedEnd, Parent: m.Mark, StartOffset: m.StartOffset,
		Level: m.Level, Row: m.Row, State: m.State, Slice: sliceAfter(m, m.NextOffset, m.NextOffset),
	}
	ctx, cancel := context.WithTimeout(ctx, repeatTimeout)
	defer cancel()
	_, err = r.appendSliceMark(ctx, mark, 0)
	if _, full := errors.AsType[*meta.Throttled](err); full { // Only the confirmation frees space.
		r.t.setFlags(flagOwesSlice, true)
		r.t.Request(0)
		return true, nil
	}
	return false, err
}

// owesSlice reports whether the confirmation of a manifest, which precedes the given LSN, says that a
// slice is due. It reads the log only if another leadership may have appended that confirmation.
func (r *round) owesSlice(ctx context.Context, m *tiering.Manifest, before meta.LSN) bool {
	if m.Derived || m.StartOffset == 0 && m.Compaction == nil {
		return false
	}
	if st, s := r.shard.Status(), r.t.snapshot(); m.Lineage == st.Row.Lineage && m.Epoch == st.Row.Epoch {
		return s.has(flagOwesSlice)
	}
	_, p, _ := r.t.log().confirmation(ctx, m.Mark, before)
	return p.SliceDue
}

// trimsSegment reports whether a start offset lies beyond a segment that a manifest lists. It also
// does for a start inside a list of older segments, which would have to be read to tell.
func trimsSegment(m *tiering.Manifest, start meta.Offset) bool {
	return start > m.StartOffset && (len(m.Older) > 0 || len(m.Segments) > 0 && m.Segments[0].NextOffset <= start)
}

// dropsPacked reports whether a manifest no longer lists the oldest record that its parent has in a pack.
func dropsPacked(parent, m *tiering.Manifest) bool {
	return len(parent.Packed) > 0 && (len(m.Packed) == 0 || m.Packed[0].First > parent.Packed[0].First)
}

// sliceAfter returns the slice of a mark that continues parent, which may be nil.
func sliceAfter(parent *tiering.Manifest, first, next meta.Offset) *entry.Slice {
	s := &entry.Slice{FirstOffset: first, NextOffset: next}
	if parent != nil {
		stored := parent.StoredID()
		s.ParentLineage, s.ManifestLineage, s.ManifestMark = parent.Lineage, stored.Lineage, stored.Mark
	}
	return s
}
