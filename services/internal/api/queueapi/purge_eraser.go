package queueapi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file finishes the purges of sources in the background. It erases the dead letters that a purge has left or
// that a restore has brought back, wakes hibernating feeds for their erasure, and lets the catalog forget a purge once
// the feeds have no records from before it.

const (
	// eraseEvery is the time between two passes, and eraseAgain that after a pass which has left something to do.
	eraseEvery, eraseAgain = 10 * time.Minute, 15 * time.Second
	// lateCopies is how long after a purge a copy may still be appended, by the clock of a feed's leader.
	lateCopies = 10 * time.Minute
)

// eraser runs on the broker with the lowest id, and on any broker whose own purge has left dead letters.
type eraser struct {
	*state
	wake  chan struct{}
	clean map[queue.Ref]cleanLetters // As of the last pass.
	// woken has the hibernating shards of feeds that were woken for the purges up to a revision.
	woken map[meta.ShardID]meta.Revision
	more  bool // The last pass has left something to do.
}

// cleanLetters says that the letters of a queue up to an offset had none of the purges up to a revision.
type cleanLetters struct {
	purges meta.Revision
	end    meta.Offset
}

func newEraser(c *state) *eraser {
	return &eraser{state: c, wake: make(chan struct{}, 1), woken: map[meta.ShardID]meta.Revision{}}
}

func (e *eraser) run(ctx context.Context) error {
	return job.Periodic{
		Name: job.DeadLetters, Pass: e.pass, Delay: eraseAgain, Patience: 2 * time.Hour,
		Await: func(ctx context.Context) error {
			select {
			case <-e.wake:
				e.more = true
			case <-ctx.Done():
			}
			return nil
		},
		Next: func() time.Duration {
			if e.more {
				return eraseAgain
			}
			return eraseEvery
		},
	}.Run(ctx)
}

func (e *eraser) pass(ctx context.Context) error {
	first := !slices.ContainsFunc(e.broker.Registry().All(), func(b catalog.BrokerRow) bool { return b.ID < e.core.Self().Broker })
	if !first && !e.more {
		return nil
	}
	rows, err := e.catalog.Feeds().Purges(ctx)
	if err != nil {
		return err
	}
	all, err := e.catalog.Feeds().List(ctx, "")
	if err != nil {
		return err
	}
	feeds := map[string][]catalog.StreamRow{}
	for namespace := range rows {
		feeds[namespace] = nil
	}
	for _, row := range all {
		for _, namespace := range row.SourceNamespaces() {
			feeds[namespace] = append(feeds[namespace], row)
		}
	}
	maps.DeleteFunc(e.woken, func(id meta.ShardID, _ meta.Revision) bool {
		return !slices.ContainsFunc(all, func(row catalog.StreamRow) bool { return row.Shard(id.Shard) == id })
	})
	e.more = false
	clean := map[queue.Ref]cleanLetters{}
	for namespace := range feeds {
		if failure := e.finish(ctx, namespace, feeds[namespace], rows[namespace], clean); failure != nil {
			err = errors.Join(err, fmt.Errorf("finishing the purges of namespace %s: %w", namespace, failure))
			e.more = true
		}
	}
	e.clean = clean
	return err
}

// finish does the work of one namespace, and adds to the queues that are known to be clean.
func (e *eraser) finish(ctx context.Context, namespace string, feeds []catalog.StreamRow, row catalog.FeedPurges, clean map[queue.Ref]cleanLetters) error {
	first, last, err := e.catalog.PurgedNames().Revisions(ctx, namespace)
	if err != nil {
		return err
	}
	if last == 0 && row.Revision == 0 {
		return nil
	}
	if last == 0 {
		return e.catalog.Feeds().SetPurges(ctx, namespace, catalog.FeedPurges{Revision: row.Revision})
	}
	next := row
	if next.Pending == 0 && last > next.Cleared {
		next.Pending = last
		next.PendingAt = e.broker.DueClock()
	}
	// The copies are checked first, because until they are gone they can still become dead letters.
	gone, unread := e.copiesGone(ctx, feeds, next)
	unwoken := e.wakeFeeds(ctx, feeds, last)
	erased, failed := e.eraseAll(ctx, feeds, last, clean)
	e.more = e.more || !erased
	// A later ClearedAt would make the cleared purges wait for later snapshots too, and so for ever.
	forgotten := first > row.Cleared
	if err = errors.Join(unread, unwoken, failed); gone && erased && forgotten && err == nil {
		next = catalog.FeedPurges{Cleared: next.Pending, Revision: row.Revision}
		if next.ClearedAt, err = e.catalog.Revision(ctx); err != nil {
			return err
		}
	}
	if next == row {
		return err
	}
	return errors.Join(err, e.catalog.Feeds().SetPurges(ctx, namespace, next))
}

// wakeFeeds wakes each hibernating shard of some feeds once for the purges up to a revision, so that it plans the
// erasure of their copies. A shard that is awake does so by itself.
func (e *eraser) wakeFeeds(ctx context.Context, feeds []catalog.StreamRow, purges meta.Revision) error {
	if !e.catalog.Enabled(catalog.FeatureSafeDefaults) {
		return nil
	}
	for i := range feeds {
		if e.broker.Purges().FirstAfter(&feeds[i], 0) == 0 {
			continue
		}
		shards, err := e.catalog.Shards().Of(ctx, feeds[i])
		if api.IsGone(err) {
			continue
		}
		if err != nil {
			return err
		}
		for _, row := range shards {
			if row.State != catalog.ShardHibernating || e.woken[row.ID] == purges {
				continue
			}
			if err := e.catalog.Retentions().ExpireAt(ctx, row, e.broker.DueClock()); err != nil {
				return err
			}
			e.woken[row.ID] = purges
		}
	}
	return nil
}

// copiesGone reports whether the feeds have no record that is as old as the pending purges, and their queues no
// redriven copy of a purged source.
func (e *eraser) copiesGone(ctx context.Context, feeds []catalog.StreamRow, row catalog.FeedPurges) (bool, error) {
	lastCopy := row.PendingAt + micros(lateCopies)
	if row.Pending == 0 || e.broker.DueClock() < lastCopy {
		return false, nil
	}
	for i := range feeds {
		for n := range feeds[i].Shards {
			id := feeds[i].Shard(n)
			found, err := e.queues.HasOlder(ctx, anyQueue(id), id, lastCopy)
			if api.IsGone(err) {
				break
			}
			if found || err != nil {
				return false, err
			}
		}
		redriven := false
		err := e.eachQueue(ctx, &feeds[i], func(q queue.Ref) error {
			found, err := e.queues.HasPurgedRedriven(ctx, q)
			redriven = redriven || found
			return err
		})
		if redriven || err != nil {
			return false, err
		}
	}
	return true, nil
}

// eraseAll erases the dead letters of purged sources. It reports true if it has found nothing of them.
func (e *eraser) eraseAll(ctx context.Context, feeds []catalog.StreamRow, purges meta.Revision, clean map[queue.Ref]cleanLetters) (none bool, err error) {
	none = true
	for i := range feeds {
		err = errors.Join(err, e.eachQueue(ctx, &feeds[i], func(q queue.Ref) error {
			end, err := e.queues.LettersEnd(ctx, q)
			if err != nil {
				return err
			}
			now, found := cleanLetters{purges, end}, false
			if e.clean[q] != now {
				found, err = e.queues.EraseLetters(ctx, q)
			}
			if found {
				none = false
			} else if err == nil {
				clean[q] = now
			}
			return err
		}))
	}
	return none, err
}

// anyQueue serves for the calls on a shard that need no queue.
func anyQueue(id meta.ShardID) queue.Ref {
	return queue.Ref{Stream: id.Stream, Incarnation: id.Incarnation, Group: "any"}
}
