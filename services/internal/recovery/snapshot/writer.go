package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// streamsPerBatch is how many streams are captured together.
const streamsPerBatch = 2000

// write stores a snapshot in the bucket, reads it back, and returns the row that marks it as kept.
func (s *Service) write(ctx context.Context, row catalog.SnapshotRow) (_ catalog.SnapshotRow, err error) {
	earlier, stale := new(packedMarks), map[meta.ShardID]bool{}
	if err := s.eachMarks(ctx, stale, earlier.add); err != nil {
		return row, err
	}
	atomic := s.fixCuts(ctx, row.ID)
	settings, err := s.opts.Catalog.Settings(ctx)
	if err != nil {
		return row, err
	}
	snap := &tiering.Snapshot{
		ID: row.ID, Cluster: settings.Cluster.ID, Created: row.Created, Level: settings.Cluster.Level,
		Revision: int64(settings.Revision), Scheduled: row.Scheduled, Features: settings.Features,
	}
	w := &partWriter{store: s.opts.Store, snap: snap, earlier: earlier, stale: stale, atomic: atomic,
		header: catalog.Export{Revision: settings.Revision, Cluster: settings.Cluster}}
	if err := w.addSettings(ctx, settings); err != nil {
		return row, err
	}
	if err := w.addNames(ctx, s.opts.Catalog); err != nil {
		return row, err
	}
	if err := s.eachBatch(ctx, settings.Revision, func(batch []catalog.StreamShards) error { return s.writeStreams(ctx, w, batch) }); err != nil {
		return row, err
	}
	snap.NotAtomic = w.atomic.err != nil || atomic.used && len(snap.Missing) > 0
	if w.atomic.err != nil {
		s.opts.Logger.Warn("a snapshot may hold only a part of some transactions; take another", "snapshot", row.ID.String(), "reason", w.atomic.err)
	}
	if err := w.addProgress(ctx); err != nil {
		return row, err
	}
	// A restore uses the newest snapshot that has a descriptor, so the parts are checked first.
	for i := range snap.Parts {
		if err := s.checkPart(ctx, snap, i); err != nil {
			return row, fmt.Errorf("reading back part %d: %w", i, err)
		}
	}
	// Another broker may have given the snapshot up while this one was cut off. Nothing keeps its objects then.
	if s.taken(ctx) != row.ID {
		return row, meta.Errorf(meta.ErrUnavailable, "the catalog does not confirm that the snapshot is still being taken: take another")
	}
	if err := s.opts.Store.Snapshots().Put(ctx, snap); err != nil {
		return row, err
	}
	if _, err := s.opts.Store.Snapshots().Load(ctx, snap.ID); err != nil {
		return row, fmt.Errorf("reading back the descriptor: %w", err)
	}
	row.State, row.Streams, row.Shards, row.Missing = catalog.SnapshotKept, snap.Streams, snap.Shards, uint64(len(snap.Missing))
	row.Parts, row.NotAtomic = uint64(len(snap.Parts)), snap.NotAtomic
	return row, nil
}

// eachBatch passes on all streams of a revision, a batch at a time.
func (s *Service) eachBatch(ctx context.Context, at meta.Revision, visit func([]catalog.StreamShards) error) error {
	var batch []catalog.StreamShards
	for stream, err := range s.opts.Catalog.Streams().Each(ctx, at) {
		if err == nil && len(batch) == streamsPerBatch {
			err, batch = visit(batch), batch[:0]
		}
		if err != nil {
			return err
		}
		batch = append(batch, stream)
	}
	return visit(batch)
}

// checkPart downloads a part and decodes it, as a restore does.
func (s *Service) checkPart(ctx context.Context, snap *tiering.Snapshot, i int) error {
	part, err := s.opts.Store.Snapshots().Part(ctx, snap, i)
	if err != nil {
		return err
	}
	export, err := catalog.DecodeExport(part)
	if err != nil {
		return err
	}
	for _, row := range export.Shards {
		if row.Lineage == 0 { // Earlier releases could not read the snapshot after a rollback.
			return meta.Errorf(meta.ErrCorrupt, "shard %s has no lineage", row.ID)
		}
	}
	return nil
}

// writeStreams captures a batch of streams and adds them to the snapshot. It leaves out streams
// that have been deleted in the meantime or are still being undeleted.
func (s *Service) writeStreams(ctx context.Context, w *partWriter, batch []catalog.StreamShards) error {
	mayBeOpen := map[meta.ShardID]bool{} // A shard with an open transaction does not hibernate.
	for i := 0; i < len(batch) && w.atomic.used; i++ {
		for _, row := range batch[i].Shards {
			mayBeOpen[row.ID] = row.State == catalog.ShardServed
		}
	}
	deleted, missing, err := s.captureStreams(ctx, batch)
	if err != nil {
		return err
	}
	w.snap.Missing = append(w.snap.Missing, missing...)
	var rows []catalog.ShardRow
	for i := range batch {
		stream := &batch[i]
		if deleted[stream.Stream.Name] || filling(stream.Shards) {
			continue
		}
		if err := w.addStream(ctx, stream); err != nil {
			return err
		}
		rows = append(rows, stream.Shards...)
	}
	return cmp.Or(s.findProgress(ctx, w, rows, missing, mayBeOpen), ctx.Err())
}

// partWriter packs catalog rows into the parts of a snapshot.
type partWriter struct {
	store  *tiering.Store
	snap   *tiering.Snapshot
	header catalog.Export // the fields that every part repeats

	earlier  *packedMarks          // the marks of the first pass
	stale    map[meta.ShardID]bool // The first pass did not reach these shards.
	progress []progress
	atomic   atomicity

	part  catalog.Export
	size  int
	first string // the sort key of the part's first stream
}

// reserve makes space for n bytes, in a new part if necessary.
func (w *partWriter) reserve(ctx context.Context, n int) error {
	const maxSize = tiering.MaxPart - 4<<10 // The rest is for the header and the frame.
	if w.size+n > maxSize {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	if w.size == 0 {
		w.part, w.first = w.header, ""
	}
	w.size += n
	return nil
}

func (w *partWriter) flush(ctx context.Context) error {
	if w.size == 0 {
		return nil
	}
	w.size = 0
	return w.store.Snapshots().PutPart(ctx, w.snap, w.part.Encode(), w.first)
}

// addSettings writes all rows except those of streams and deleted names.
func (w *partWriter) addSettings(ctx context.Context, e catalog.Export) error {
	fixed := catalog.Export{Revision: e.Revision, Cluster: e.Cluster, Features: e.Features, Folded: e.Folded}
	if err := w.reserve(ctx, len(fixed.Encode())); err != nil {
		return err
	}
	w.part = fixed
	for _, t := range e.Tokens {
		if err := w.reserve(ctx, len(catalog.Export{Tokens: []catalog.TokenRow{t}}.Encode())); err != nil {
			return err
		}
		w.part.Tokens = append(w.part.Tokens, t)
	}
	for _, n := range e.Namespaces {
		if err := w.reserve(ctx, len(catalog.Export{Namespaces: []catalog.NamespaceRow{n}}.Encode())); err != nil {
			return err
		}
		w.part.Namespaces = append(w.part.Namespaces, n)
	}
	for _, q := range e.Quotas {
		if err := w.reserve(ctx, len(catalog.Export{Quotas: []catalog.QuotaRow{q}}.Encode())); err != nil {
			return err
		}
		w.part.Quotas = append(w.part.Quotas, q)
	}
	return nil
}

// addNames writes the tombstones and the purges. It ends the part, because those of the settings hold no stream.
func (w *partWriter) addNames(ctx context.Context, cat *catalog.Catalog) error {
	if err := w.addEach(ctx, cat.Tombstones().Each(ctx, w.header.Revision), &w.part.Tombstones); err != nil {
		return err
	}
	if err := w.addEach(ctx, cat.PurgedNames().Each(ctx, w.header.Revision), &w.part.Purged); err != nil {
		return err
	}
	return w.flush(ctx)
}

// addEach adds tombstones to a list, which is a field of the current part.
func (w *partWriter) addEach(ctx context.Context, tombstones iter.Seq2[meta.Tombstone, error], list *[]meta.Tombstone) error {
	const maxTombstoneSize = meta.MaxNameLen + meta.MaxWideNameLen + 100
	for t, err := range tombstones {
		if err != nil {
			return err
		}
		if err := w.reserve(ctx, maxTombstoneSize); err != nil {
			return err
		}
		*list = append(*list, t)
	}
	return nil
}

func (w *partWriter) addStream(ctx context.Context, s *catalog.StreamShards) error {
	if err := w.reserve(ctx, s.Size()); err != nil {
		return err
	}
	if w.first == "" {
		w.first = catalog.Place(s.Stream.Name)
	}
	w.part.Streams, w.part.Shards = append(w.part.Streams, s.Stream), append(w.part.Shards, s.Shards...)
	w.part.Timelines = append(w.part.Timelines, s.Timelines...)
	if !s.Stream.Name.Internal() {
		w.snap.Streams++
		w.snap.Shards += uint64(len(s.Shards))
	}
	return nil
}
