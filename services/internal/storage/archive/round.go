package archive

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/gc"
	"github.com/varve-io/varve/tiering"
)

// round moves a shard's committed tail into the bucket, and then does the shard's other work:
// it marks merges and compactions, applies retention and hibernates the shard.
type round struct {
	a     *Archiver
	t     *Tracker
	shard Shard
	id    meta.ShardID // set when the round runs
	task  *uploadTask

	hurried    bool // a client or the log waits for the round
	shared     bool // the packer has admitted the round, so a small tail goes into a pack
	skipTail   bool // the tail is empty, or it is not due and waits for the pack of the others
	closeFirst bool // the tail of a shard that hibernates goes into one slice with the closing entry
	delayed    bool // records wait to be removed, because the settings could not be confirmed
	hold       Held // zero unless retention has left expired records to a queue or a feed

	sliceState
}

func newRound(t *Tracker) *round { return &round{a: t.a, t: t, shard: t.shard} }

// run runs the round and records its outcome. A shared round ends in [round.resume] instead if
// it has a slice to upload.
func (r *round) run(ctx context.Context) {
	r.id = r.shard.ID()
	r.a.uploaders.add(r.id, 1) // This comes first, so a purge sees every round that may begin.
	err := r.cancellable(ctx, r.work)
	if errors.Is(err, errParked) {
		r.a.packer.add(r.parked)
		return
	}
	r.end(ctx, err)
}

// cancellable runs a part of the round, unless the shard has ended, and until it does.
func (r *round) cancellable(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !r.t.beginRound(cancel) {
		return nil
	}
	return work(ctx)
}

// end records the round's outcome.
func (r *round) end(ctx context.Context, err error) {
	a := r.a
	a.uploaders.add(r.id, -1)
	if r.shared && ledElsewhere(err) {
		r.t.leaveToLeader() // The new leader uploads the slice of an unconfirmed mark again.
		err = nil
	}
	deferred := errors.Is(err, errDeferred)
	if deferred || a.opts.Group.Context().Err() != nil {
		err = nil
	}
	var oldest moment
	if err != nil {
		oldest = r.t.log().oldestUnarchived(context.WithoutCancel(ctx))
	} else if r.shared {
		r.t.forgetDerived()
	}
	if ended := r.t.endRound(err, oldest); ended {
		a.opts.Host.PurgeSoon() // The purge waits until the shard's uploads have ended.
	}
	// Thousands of shared rounds end together, and most leave nothing for the scheduler.
	if s := r.t.snapshot(); !r.shared || deferred || a.shared.blocked.Load() || s.wanted != 0 || s.has(flagRetire|flagExpire) || s.mergeReady {
		a.Wake()
	}
	a.opts.Log.Reclaim()
}

func (r *round) work(ctx context.Context) error {
	if err := r.shard.Lead(ctx); ledElsewhere(err) {
		r.t.leaveToLeader()
		return nil
	} else if err != nil {
		return err
	}
	if err := r.adoptBase(ctx); lostObject(err) {
		return cmp.Or(r.t.confirmLoss(ctx, 0), err)
	} else if err != nil {
		return err
	}
	if !r.skipTail {
		r.mayPark = r.shared
		err := r.archive(ctx)
		if r.mayPark = false; lostObject(err) {
			return cmp.Or(r.t.confirmLoss(ctx, 0), err)
		} else if err != nil {
			return err
		}
	}
	return r.maintain(ctx)
}

// maintain does the shard's work other than archiving its tail.
func (r *round) maintain(ctx context.Context) error {
	if err := r.markMerge(ctx); err != nil {
		return err
	}
	r.markCompaction(ctx)
	applied := r.shard.Status().Config
	r.applyRetention(ctx)
	r.checkOldest(ctx)
	if _, lost := r.a.losses.get(r.id); !lost {
		r.scheduleCompaction(ctx)
		r.queueMerge()
	}
	return r.hibernate(ctx, applied)
}

// archive archives what is committed now, and more while the shard has a backlog.
func (r *round) archive(ctx context.Context) error {
	if err := r.restoreMarked(ctx); err != nil {
		return err
	}
	if err := r.settle(ctx); err != nil {
		return err
	}
	if r.shared {
		if err := r.archiveSlice(ctx); !errors.Is(err, errOwnSegment) {
			return err
		}
	}
	// The mark carries the stream's row. While the catalog is unreachable, it is the one last read.
	stream, config, err := r.a.readStream(ctx, r.id.Stream)
	if errors.Is(err, meta.ErrNotFound) {
		return err
	}
	st := r.shard.Status()
	if err != nil {
		last, known := r.shard.StreamRow()
		if !known {
			return err
		}
		// A leader that is also cut off from its followers may have missed the stream's purge, and no one would
		// remove its segment.
		if _, err := r.shard.Propose(ctx, &replica.Propose{Kind: replica.CheckTail, Passive: true}, 0); err != nil {
			return err
		}
		stream, config = last, st.Config
	}
	p := &pipeline{round: r, row: st.Row, stream: stream, segmentBytes: r.a.gate.segmentBytes(config.SegmentBytes)}
	return p.run(ctx)
}

// appendMark appends an archive mark in the epoch in which its segment was uploaded. In a later
// epoch, garbage collection may have deleted the segment.
func (r *round) appendMark(ctx context.Context, p *entry.MarkPayload, epoch meta.Epoch) error {
	payload := p.Encode()
	answer, err := r.shard.Propose(ctx, &replica.Propose{Kind: replica.ProposeMark, Bytes: payload, Epoch: epoch}, int64(len(payload)))
	if p.Segment != nil && (err == nil && answer.NoEffect || err != nil && answer.Applied == replica.AppliedNo) {
		r.a.opts.Store.GiveUp(p.Segment.Key) // No mark will ever name it.
	}
	return err
}

// settle stores and confirms the manifest or the slice of every unconfirmed mark, in order.
func (r *round) settle(ctx context.Context) error {
	for {
		rep := r.shard.Replica()
		if len(rep.Pending) == 0 {
			return nil
		}
		if err := r.settleMark(ctx, rep.Pending[0], rep.Vector); err != nil {
			return err
		}
	}
}

func (r *round) settleMark(ctx context.Context, ref replica.MarkRef, vector meta.Vector) error {
	row := r.shard.Status().Row
	head, p, err := r.t.log().readMark(ctx, ref.LSN)
	if err != nil {
		return err
	}
	parent, err := r.t.loadParent(ctx, ref, r.t.cachedManifest())
	if tiering.MayBeAbsent(err) && p.Slice != nil {
		// If a former leader has stored the slice, the compactor may have dropped the parent's mark.
		if m, absent := r.a.opts.Store.LoadDerived(ctx, r.id, tiering.ManifestID{Lineage: row.Lineage, Mark: ref.LSN}); absent == nil {
			return r.storeAgain(ctx, m, head, &p, vector)
		}
		if row.Base.Mark == ref.LSN && row.Base.Through+1 == p.End { // The base of an abandon could not be adopted.
			if m, absent := r.a.opts.Store.LoadDerived(ctx, r.id, ManifestID(row.Base)); absent == nil {
				return r.storeAgain(ctx, m, head, &p, vector)
			}
		}
	}
	if err != nil {
		return err
	}
	// A mark that had no manifest at an abandon gets it in the new lineage, because readers
	// ignore later manifests of the old one.
	head.Lineage = row.Lineage
	if p.Slice != nil {
		return r.settleSlice(ctx, parent, head, &p, vector)
	}
	step, err := r.a.opts.Store.Next(ctx, r.id, parent, head, &p, vector)
	if err != nil {
		return err
	}
	if err := r.a.checkClaim(ctx); err != nil {
		return err
	}
	if err := r.a.opts.Store.PutManifest(ctx, step); err != nil {
		return err
	}
	r.t.cacheManifest(step.Manifest) // The confirmation lets the log drop the entries.
	r.t.setFlags(flagOwesManifest, false)
	r.a.opts.Collector.ManifestWritten(ctx, gc.Term{Lineage: step.Manifest.Lineage, Epoch: row.Epoch}, parent, step.Manifest)
	sliceDue, err := r.repeatTrim(ctx, parent, step.Manifest)
	if err != nil {
		return err
	}
	return r.confirm(ctx, step.Manifest, &p, sliceDue)
}

// confirm commits that the manifest or the slice of a mark is in the bucket. The manifest is cached.
func (r *round) confirm(ctx context.Context, m *tiering.Manifest, p *entry.MarkPayload, sliceDue bool) error {
	confirm := entry.ConfirmPayload{Mark: m.Mark, SliceDue: sliceDue}.Encode()
	if _, err := r.shard.Propose(ctx, &replica.Propose{Kind: replica.ProposeConfirm, LSN: m.Mark, Lineage: m.Lineage, SliceDue: sliceDue}, int64(len(confirm))); err != nil {
		return err
	}
	r.t.setFlags(flagOwesSlice, sliceDue)
	r.a.metrics.confirmed(p)
	r.a.opts.Logger.Debug("archived", "shard", r.id.String(), "from", p.Start, "to", p.End)
	return nil
}

// restoreMarked uploads the segments of marks without a manifest again if they have been
// removed meanwhile. The log still has their entries, and drops them once the manifest is written.
func (r *round) restoreMarked(ctx context.Context) error {
	rep, log := r.shard.Replica(), r.t.log()
	for _, ref := range rep.Pending {
		_, p, err := log.readMark(ctx, ref.LSN)
		if err != nil {
			return err
		}
		if p.Segment == nil || len(p.Inputs) > 0 {
			continue
		}
		restored, err := r.a.opts.Store.Mender().RestoreSegment(ctx, &p, rep.Vector, func(ctx context.Context) iter.Seq2[entry.Entry, error] {
			return log.entries(ctx, p.Start, p.End)
		})
		if err != nil {
			return err
		}
		if restored {
			r.a.opts.Logger.Warn("a new segment was missing from the bucket and was uploaded again", "shard", r.id.String(), "object", p.Segment.Key)
		}
	}
	return nil
}

// checkOldest checks from time to time that the shard's oldest segment is still in the bucket.
func (r *round) checkOldest(ctx context.Context) {
	m := r.t.oldestCheckDue()
	if m == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lossTimeout)
	defer cancel()
	if key, _ := r.a.opts.Store.Auditor().MissingAt(ctx, m, 0); key != "" {
		_ = r.t.confirmLoss(ctx, 0) // New records are archived all the same.
	}
}
