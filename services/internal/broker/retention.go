package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/storage/archive"
)

// This file wakes the hibernating shards whose records have expired, or whose retention has changed.

const (
	// expiredPage is how many such shards are read from the catalog at a time.
	expiredPage = 100
	// wakeAgain is the time between two passes while many shards are due.
	wakeAgain = 5 * time.Second
	// Of the shards that a new retention concerns, this many are due at once, and then one after each
	// dueSpacing. That leaves turns for the shards of other namespaces.
	dueAtOnce, dueSpacing = 100, 5 * time.Millisecond
	// applyTimeout bounds the read of a stream's shards, for which a client waits.
	applyTimeout = 5 * time.Second
)

// runRetention looks for such shards until ctx ends. Every broker does this. The first one leads a shard, and the
// others find it led.
func (b *Broker) runRetention(ctx context.Context) error {
	// A change can concern millions of shards. Those that are due must not wait until all of them are scheduled.
	scheduled := make(chan struct{}, 1)
	changes := job.Periodic{
		Name: job.Retention, Every: b.opts.Purge, Wake: b.retentionDue, Patience: 24 * time.Hour,
		Pass: func(ctx context.Context) error {
			defer job.Begin(ctx, job.Housekeeping)()
			defer job.Notify(scheduled)
			return b.opts.Catalog.Retentions().Apply(ctx, func(ctx context.Context, scope meta.StreamName) error {
				return b.expireHibernating(ctx, scope, scheduled)
			})
		},
	}
	due := 0
	wakes := job.Periodic{
		Name: job.Retention, Delay: job.UntilWoken, Wake: scheduled, Patience: 2 * time.Hour,
		Pass: func(ctx context.Context) (err error) {
			defer job.Begin(ctx, job.Housekeeping)()
			due, err = b.wakeExpired(ctx)
			return err
		},
		Next: func() time.Duration {
			if due >= dueAtOnce/2 { // More are about to be due, if a retention has changed.
				return min(wakeAgain, b.opts.Purge)
			}
			return 0
		},
	}
	return job.RunAll(ctx, changes.Run, wakes.Run)
}

// wakeExpired queues the shards that are due, and returns their number.
func (b *Broker) wakeExpired(ctx context.Context) (due int, _ error) {
	for after := ""; ; {
		now, suspended := b.expiryClock.TimeForAge(0) // A shard that wakes too early hibernates again.
		if suspended != nil {
			return due, nil
		}
		shards, next, err := b.opts.Catalog.Retentions().Expired(ctx, now, after, expiredPage)
		if err != nil {
			return due, fmt.Errorf("looking for hibernating shards with expired records: %w", err)
		}
		for _, id := range shards {
			if err := b.wakes.Offer(ctx, wakeKey{id, forRetention}, b.retentionWake(id)); err != nil {
				return due, err
			}
		}
		due += len(shards)
		if next == "" {
			return due, nil
		}
		after = next
	}
}

func (b *Broker) retentionWake(id meta.ShardID) job.Task {
	return func(ctx context.Context) error { return b.wake(ctx, id) }
}

// ApplyRetention wakes the hibernating shards of a stream that has a retention or is compacted. It does not wait for them.
func (b *Broker) ApplyRetention(ctx context.Context, st Stream) {
	if !archive.RemovesRecords(st.Effective) {
		return
	}
	if st.Effective.RetentionAge > 0 {
		b.wallClock.NoteAging(st.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	rows, err := b.opts.Catalog.Shards().Of(ctx, st.StreamRow)
	if err != nil {
		b.opts.Logger.Warn("waking a hibernating stream failed; its new retention applies later", "stream", st.Name.String(), "error", err)
		return
	}
	for _, row := range rows {
		if row.State != catalog.ShardHibernating {
			continue
		}
		b.wakes.Add(wakeKey{row.ID, forRetention}, b.retentionWake(row.ID))
	}
}

// RetentionChanged makes the hibernating shards apply the new retentions that the catalog has noted soon.
func (b *Broker) RetentionChanged() { job.Notify(b.retentionDue) }

// retentionHasChanged reports whether a change in a scope concerns one of its streams.
func retentionHasChanged(scope meta.StreamName, st *Stream) bool {
	switch {
	case scope.Namespace == "":
		return st.Config.Table
	case scope.Name == "" && st.Config.Compact: // Such a stream inherits none.
		return false
	}
	return archive.RemovesRecords(st.Effective)
}

// expireHibernating makes the hibernating shards of a stream, of a namespace or, with the zero scope, of all tables due
// for their retention. It notifies scheduled as it goes.
func (b *Broker) expireHibernating(ctx context.Context, scope meta.StreamName, scheduled chan<- struct{}) error {
	shards, began := 0, b.opts.Now()
	return b.streams.Each(ctx, scope, func(st *Stream) error {
		if !retentionHasChanged(scope, st) {
			return nil
		}
		rows, err := b.opts.Catalog.Shards().Of(ctx, st.StreamRow)
		for i := 0; i < len(rows) && err == nil; i++ {
			at := archive.AtOnce
			if shards++; shards > dueAtOnce {
				at = meta.MicrosOf(began.Add(time.Duration(shards-dueAtOnce) * dueSpacing))
			}
			err = b.opts.Catalog.Retentions().ExpireAt(ctx, rows[i], at)
			if shards%dueAtOnce == 0 {
				job.Notify(scheduled)
			}
		}
		return err
	})
}
