package broker

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// wakePatience is the time after which a wake counts as interrupted.
const wakePatience = 5 * time.Second

// interruptedWakes leads the shards whose epoch was granted to this broker, but whose replica was never created: the
// broker stopped, the bucket failed, or no request followed another broker's grant. Such a shard neither hibernates nor
// is in the log, so retention, compaction, feeds and quotas would overlook it until its next use.
type interruptedWakes struct{ b *Broker }

// note takes the rows that name this broker, and the shards that no longer do.
func (w *interruptedWakes) note(u catalog.Update) {
	for _, id := range u.Removed {
		w.b.wakes.Forget(wakeKey{id, forEarlierWake})
	}
	for _, row := range u.Assigned {
		if w.granted(row) && w.lacks(row.ID) {
			id := row.ID
			key := wakeKey{id, forEarlierWake}
			w.b.wakes.Forget(key) // A new grant gets the whole patience.
			w.b.wakes.AddAfter(key, wakePatience, func(ctx context.Context) error {
				if err := w.finish(ctx, id); !errors.Is(err, meta.ErrNotFound) {
					return err
				}
				return nil
			})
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
	w.b.awaitCapacity(ctx)
	_, err = w.b.Lead(ctx, id)
	return err
}
