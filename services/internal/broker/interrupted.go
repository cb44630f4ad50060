package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// A wake counts as interrupted after wakePatience. An attempt to finish it is repeated after wakeRetry.
const wakePatience, wakeRetry = 5 * time.Second, 30 * time.Second

// interruptedWakes leads the shards whose epoch was granted to this broker, but whose replica was never created: the
// broker stopped, the bucket failed, or no request followed another broker's grant. Such a shard neither hibernates nor
// is in the log, so retention, compaction, feeds and quotas would overlook it until its next use.
type interruptedWakes struct {
	b   *Broker
	due sync.Map // From a meta.ShardID to the moment of its check.
}

// note takes the rows that name this broker, and the shards that no longer do.
func (w *interruptedWakes) note(u catalog.Update) {
	for _, id := range u.Removed {
		w.due.Delete(id)
	}
	for _, row := range u.Assigned {
		if w.granted(row) && w.lacks(row.ID) {
			w.due.Store(row.ID, w.b.moment()+moment(wakePatience))
		}
	}
}

// granted excludes an earlier storage id of this broker, because leading would then abandon the shard's lineage.
func (w *interruptedWakes) granted(row catalog.ShardRow) bool {
	return row.State == catalog.ShardServed && row.Leader == w.b.self
}

func (w *interruptedWakes) lacks(id meta.ShardID) bool {
	s := w.b.shards.find(id)
	return s == nil || s.isEmpty()
}

func (w *interruptedWakes) run(ctx context.Context) error {
	for job.Sleep(ctx, wakePatience) {
		for id, at := range w.due.Range {
			if w.b.moment() < at.(moment) {
				continue
			}
			if err := w.finish(ctx, id.(meta.ShardID)); err == nil || errors.Is(err, meta.ErrNotFound) {
				w.due.CompareAndDelete(id, at)
			} else {
				w.due.CompareAndSwap(id, at, w.b.moment()+moment(wakeRetry))
			}
		}
	}
	return nil
}

func (w *interruptedWakes) finish(ctx context.Context, id meta.ShardID) error {
	if !w.lacks(id) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leadTimeout)
	defer cancel()
	row, err := w.b.opts.Catalog.Shard(ctx, id)
	if err != nil || !w.granted(row) {
		return err
	}
	// A later manifest shows that the shard did wake. If an older catalog was put back, the base would hide its records.
	newest, err := w.b.archiver.CompleteNewest(ctx, row)
	if err != nil || newest != nil && newest.Mark > row.Base.Mark {
		return err
	}
	_, err = w.b.Lead(ctx, id)
	return err
}
