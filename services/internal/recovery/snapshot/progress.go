package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// progressReads is how many shards' states are read at once.
const progressReads = 64

// progress is the positions and queues of a shard at its earlier mark.
type progress struct {
	catalog.Progress
	// atomic, unless it is nil, replaces the state if the snapshot is atomic. It keeps the positions that
	// transactions have committed since.
	atomic []byte
}

// findProgress adds the progress of the shards whose groups have moved since the earlier marks or may have, and
// of those with an open transaction, which a restore then aborts.
func (s *Service) findProgress(ctx context.Context, w *partWriter, rows []catalog.ShardRow, missing []tiering.MissingShard, mayBeOpen map[meta.ShardID]bool) error {
	unreached := map[meta.ShardID]bool{} // A restore gives these their newest mark.
	for _, m := range missing {
		unreached[m.Shard] = true
	}
	earlier, err := w.earlier.of(rows)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(progressReads)
	for _, row := range rows {
		if manifestID(row.Base) == manifestID(earlier[row.ID]) && !unreached[row.ID] && (!mayBeOpen[row.ID] || row.Base.IsZero()) {
			continue
		}
		reads.Go(func() error {
			now, err := s.stateAt(ctx, row.ID, row.Base)
			if err != nil {
				return err
			}
			unread := now == nil && !row.Base.IsZero()
			var transactions *participant.State
			if unreached[row.ID] {
				now = nil
			} else if now != nil {
				transactions = now.Transactions()
			}
			p, err := s.progressOf(ctx, row.ID, now, earlier[row.ID])
			if p != nil && w.stale[row.ID] && !unreached[row.ID] { // Nothing would tell a restore that positions are missing.
				return meta.Errorf(meta.ErrUnavailable, "shard %s did not answer when the positions were captured: take another snapshot", row.ID)
			}
			mu.Lock()
			defer mu.Unlock()
			w.atomic.check(w.snap.ID, row.ID, transactions)
			if errors.Is(err, errUnreadState) || err == nil && unread && w.atomic.used {
				w.atomic.err, err = fmt.Errorf("shard %s: %w", row.ID, errUnreadState), nil
			}
			if p != nil {
				w.progress = append(w.progress, *p)
			}
			return err
		})
	}
	return reads.Wait()
}

var errUnreadState = errors.New("its state is in a missing or damaged object, so its positions and transactions may not match those of other shards")

// progressOf returns nil if a captured state needs no change. It changes that state, which is nil if it is unknown.
func (s *Service) progressOf(ctx context.Context, id meta.ShardID, now *replica.State, earlier catalog.Base) (*progress, error) {
	if now != nil && len(now.Positions(""))+len(now.InternalGroups())+len(now.Transactions().Open()) == 0 {
		return nil, nil
	}
	was, err := s.stateAt(ctx, id, earlier)
	if err != nil {
		return nil, err
	}
	if was == nil && !earlier.IsZero() { // An empty progress would make a restore remove all groups and queues.
		return nil, errUnreadState
	}
	p, changed := &progress{Progress: catalog.Progress{Shard: id}}, false
	if now != nil && now.Transactions() != nil {
		changed = now.RewindPlain(was)
		p.atomic = now.WithoutProducers().Encode()
	}
	if now != nil && !now.Rewind(was) && !changed {
		return nil, nil
	}
	if was != nil {
		p.State = was.WithoutProducers().Encode()
	}
	return p, nil
}

// stateAt returns nil for a zero base, and for a mark that is damaged or purged.
func (s *Service) stateAt(ctx context.Context, id meta.ShardID, base catalog.Base) (*replica.State, error) {
	if base.IsZero() {
		return nil, nil
	}
	m, err := s.opts.Store.LoadManifest(ctx, id, manifestID(base))
	if damaged(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return replica.DecodeState(m.State)
}

// addProgress writes the last parts of a snapshot, which hold no stream.
func (w *partWriter) addProgress(ctx context.Context) error {
	if err := w.flush(ctx); err != nil {
		return err
	}
	for _, found := range w.progress {
		p := found.Progress
		if found.atomic != nil && !w.snap.NotAtomic {
			p.State = found.atomic
		}
		if err := w.reserve(ctx, len(catalog.Export{Progress: []catalog.Progress{p}}.Encode())); err != nil {
			return err
		}
		w.first, w.part.Progress = catalog.ProgressPlace, append(w.part.Progress, p)
	}
	return w.flush(ctx)
}

// readProgress returns the states in a snapshot's progress.
func (s *Service) readProgress(ctx context.Context, id meta.SnapshotID) (map[meta.ShardID][]byte, error) {
	states := map[meta.ShardID][]byte{}
	wanted := func(parts []tiering.SnapshotPart, i int) bool { return parts[i].First == catalog.ProgressPlace }
	return states, s.eachPart(ctx, id, wanted, func(part []byte) error {
		e, err := catalog.DecodeExport(part)
		for _, p := range e.Progress {
			states[p.Shard] = p.State
		}
		return err
	})
}

// Taking reports whether a snapshot may be between the capture of the progress and that of the records.
func (s *Service) Taking(ctx context.Context) (bool, error) {
	rows, err := s.opts.Catalog.Snapshots().List(ctx)
	return slices.ContainsFunc(rows, func(r catalog.SnapshotRow) bool { return r.State == catalog.SnapshotTaking }), err
}

func damaged(err error) bool {
	return errors.Is(err, bucket.ErrNotExist) || errors.Is(err, meta.ErrCorrupt)
}
