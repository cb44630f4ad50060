package archive

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/storage/compaction"
	"github.com/varve-io/varve/tiering"
)

var errCompactionOff = errors.New("the stream is no longer known to be compacted")

// commitRequest passes the changes of a compaction job to a round, because only rounds append marks.
type commitRequest struct {
	epoch   meta.Epoch // The outputs were uploaded in this epoch.
	changes []compaction.Change

	done     chan struct{} // It is closed when the next fields are set.
	manifest *tiering.Manifest
	err      error
}

// giveUp releases the outputs that have no mark.
func (q *commitRequest) giveUp(store *tiering.Store) {
	for _, c := range q.changes {
		if c.Output != nil {
			store.GiveUp(c.Output.Key)
		}
	}
}

// commitChanges implements [compaction.Job.Commit].
func (t *Tracker) commitChanges(ctx context.Context, epoch meta.Epoch, changes []compaction.Change) (*tiering.Manifest, error) {
	q := &commitRequest{epoch: epoch, changes: changes, done: make(chan struct{})}
	t.mu.Lock()
	t.compact.request = q
	t.enlistLocked()
	t.mu.Unlock()
	t.a.Wake()
	// The rounds of a shard that cannot be archived never take the request.
	ctx, cancel := context.WithTimeout(ctx, mergeTimeout)
	defer cancel()
	select {
	case <-q.done:
		return q.manifest, q.err
	case <-ctx.Done():
	}
	if t.takeCommitRequest() != nil {
		q.giveUp(t.a.opts.Store)
	}
	return nil, meta.Errorf(meta.ErrUnavailable, "the marks were not appended: %w", ctx.Err())
}

func (t *Tracker) takeCommitRequest() (q *commitRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.compact != nil {
		q, t.compact.request = t.compact.request, nil
	}
	return q
}

// markCompaction appends the marks that the shard's compaction job waits for. A failure is the
// job's. If it leaves a mark without a manifest, the next round writes that.
func (r *round) markCompaction(ctx context.Context) {
	q := r.t.takeCommitRequest()
	if q == nil {
		return
	}
	defer close(q.done)
	q.manifest, q.err = r.manifestToChange(ctx)
	if !r.confirmSettings(ctx) {
		q.err = errCompactionOff
	}
	for q.err == nil && len(q.changes) > 0 {
		if q.err = r.markChange(ctx, q); q.err == nil {
			q.manifest, q.err = r.t.ConfirmedManifest(ctx)
		}
	}
	q.giveUp(r.a.opts.Store)
}

// manifestToChange returns a manifest that a compaction mark can follow. The log of a woken shard begins after the
// end of its manifest until it has archived again, which a small tail otherwise waits for.
func (r *round) manifestToChange(ctx context.Context) (*tiering.Manifest, error) {
	m, err := r.t.ConfirmedManifest(ctx)
	if err != nil {
		return nil, err
	}
	if m == nil || m.ArchivedEnd >= r.shard.Status().ArchivedEnd {
		return m, nil
	}
	if err := r.archive(ctx); err != nil {
		return nil, err
	}
	return r.t.ConfirmedManifest(ctx)
}

// markChange applies the first change of a request. It removes the change from the request unless
// the output is certain to have no mark.
func (r *round) markChange(ctx context.Context, q *commitRequest) error {
	change, m := &q.changes[0], q.manifest
	if m == nil {
		return errors.New("the shard no longer has a manifest")
	}
	stream, known := r.shard.StreamRow()
	if !known || !rewrites(stream.Config) {
		return errCompactionOff
	}
	p, needed := change.Mark(m)
	if !needed {
		r.a.opts.Store.GiveUp(change.Output.Key)
		q.changes = q.changes[1:]
		return nil
	}
	if tiering.Unpacks(&p) { // The slice that follows carries this row to the compactor of packs.
		p.Row = catalog.EncodeStream(stream)
	}
	// A mark from which no manifest can be built would block all later marks.
	head := entry.Header{Lineage: r.shard.Status().Row.Lineage, Epoch: q.epoch, LSN: m.Mark + 1}
	if _, err := r.a.opts.Store.Next(ctx, r.id, m, head, &p, r.shard.Replica().Vector); err != nil {
		return err
	}
	q.changes = q.changes[1:] // From here on, appendMark decides whether the output is garbage.
	if err := r.appendMark(ctx, &p, q.epoch); err != nil {
		return err
	}
	if err := r.settle(ctx); err != nil {
		return err
	}
	if tiering.Unpacks(&p) {
		return nil // The job checks the effect.
	}
	// The job takes success to mean that the older values are gone.
	if now := r.t.cachedManifest(); now == nil || now.Derived || now.Parent != m.StoredID() {
		return meta.Errorf(meta.ErrConflict, "the compaction mark after mark %d had no effect", m.Mark)
	}
	r.a.metrics.compactedRecords.Add(float64(change.Removed))
	return nil
}
