package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/storage/archive"
)

const (
	// settleAfterStart keeps the elections for retention out of the way of the first clients.
	settleAfterStart = 5 * time.Second
	// retentionPause is the time between two such elections.
	retentionPause = 5 * time.Millisecond
	// wakeAgain is the time between two rounds of waking while many shards are due.
	wakeAgain = 5 * time.Second
	// Of the shards that a new retention concerns, this many are due at once, and then one after each
	// dueSpacing. That leaves turns for the shards of other namespaces.
	dueAtOnce, dueSpacing = 100, 100 * time.Millisecond
)

// settingsWatch brings new settings to the shards of this broker, also to those that no client uses.
type settingsWatch struct {
	b    *Broker
	wake chan struct{}

	mu      sync.Mutex
	pending map[meta.StreamName]bool // As in [catalog.RowChange].
}

// followSettings starts the watch after a revision at which no stream had been read yet.
func (b *Broker) followSettings(after catalog.Revision) {
	w := &settingsWatch{b: b, wake: make(chan struct{}, 1), pending: map[meta.StreamName]bool{}}
	for _, area := range []catalog.Area{catalog.AreaStreams, catalog.AreaNamespaces} {
		b.opts.Group.Go("settings watch", func(ctx context.Context) error {
			b.opts.Catalog.FollowRows(ctx, area, after, w.changed, w.failed)
			return nil
		})
	}
	b.opts.Group.Go("settings", w.run)
	if b.shards.len() > 0 {
		b.opts.Group.Go("retention after start", func(ctx context.Context) error {
			for job.Sleep(ctx, settleAfterStart) && !w.reload(ctx, meta.StreamName{}) {
				continue
			}
			return nil
		})
	}
}

// failed only logs, because the registration reports a catalog that cannot be reached.
func (w *settingsWatch) failed(err error) {
	w.b.opts.Logger.Debug("following the settings of streams failed; trying again", "error", err)
}

func (w *settingsWatch) changed(c catalog.RowChange) {
	w.b.streams.Changed(c)
	if c.Updated {
		w.b.archiver.SettingsChanged()
	}
	if c.Updated && (c.Name.Name == "" || w.b.shards.hasName(c.Name)) {
		w.add(c.Name)
	}
}

func (w *settingsWatch) add(scope meta.StreamName) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending[scope] = true
	job.Notify(w.wake)
}

func (w *settingsWatch) run(ctx context.Context) error {
	for {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return nil
		}
		w.mu.Lock()
		scopes := w.pending
		w.pending = map[meta.StreamName]bool{}
		w.mu.Unlock()
		for scope := range scopes {
			if !w.reload(ctx, scope) && job.Sleep(ctx, time.Second) {
				w.add(scope)
			}
		}
	}
}

// reload applies the settings of some streams to their shards, and reports whether it could read them.
func (w *settingsWatch) reload(ctx context.Context, scope meta.StreamName) bool {
	err := w.b.streams.Each(ctx, scope, func(st *Stream) error {
		for _, s := range w.b.shards.matching(st.Name, func(s *shard) bool { return s.id.Incarnation == st.Incarnation }) {
			switch outdated, unopened := s.compareSettings(st); {
			case unopened && archive.RemovesRecords(st.Effective):
				_ = s.lead(ctx) // If this fails, the shard applies its retention before it hibernates.
				job.Sleep(ctx, retentionPause)
			case outdated: // A long listing may be older than what the shard has.
				if _, err := w.b.streams.Load(ctx, st.Name); !errors.Is(err, meta.ErrNotFound) && err != nil {
					return err
				}
			}
		}
		return ctx.Err()
	})
	if err != nil {
		w.failed(err)
	}
	return err == nil
}

// compareSettings reports whether the shard knows other settings, and whether it has had no leader
// since the broker started.
func (s *shard) compareSettings(st *Stream) (outdated, unopened bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settings.known() && s.settings != factsOf(st), s.awake == nil && s.asleep == nil && s.number != 0
}

// heldStream implements [streamcache.Options.Held].
func (b *Broker) heldStream(name meta.StreamName) (newest Stream, ok bool) {
	for _, s := range b.shards.matching(name, func(*shard) bool { return true }) {
		if st, known := s.knownStream(); known && st.Incarnation >= newest.Incarnation {
			newest, ok = st, true
		}
	}
	return newest, ok
}

func (s *shard) knownStream() (Stream, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	row, known := s.settings.row(s.id)
	return Stream{StreamRow: row, Effective: s.config()}, known && s.gone == nil
}

// wakeExpired wakes the hibernating shards whose records have expired, or whose retention has changed.
func (b *Broker) wakeExpired(ctx context.Context) error {
	err := b.opts.Catalog.ApplyRetentions(ctx, b.expireHibernating)
	more, failed := b.archiver.WakeExpired(ctx)
	if more {
		time.AfterFunc(wakeAgain, b.housekeeper.Wake)
	}
	return errors.Join(err, failed)
}

// RetentionChanged makes the hibernating shards of a namespace apply its new retention soon.
func (b *Broker) RetentionChanged(namespace string) {
	if b.opts.Catalog.Enabled(catalog.FeatureStreamOptions) {
		b.housekeeper.Wake()
		return
	}
	b.opts.Group.Go("retention", func(ctx context.Context) error { // The catalog has no note of the change.
		if err := b.expireHibernating(ctx, meta.StreamName{Namespace: namespace}); err != nil && ctx.Err() == nil {
			b.opts.Logger.Warn("hibernating shards apply the new retention only when they are next used", "namespace", namespace, "error", err)
		}
		b.housekeeper.Wake()
		return nil
	})
}

// expireHibernating makes the hibernating shards of a stream or a namespace due for their retention.
func (b *Broker) expireHibernating(ctx context.Context, scope meta.StreamName) error {
	shards, began := 0, b.opts.Now()
	return b.streams.Each(ctx, scope, func(st *Stream) error {
		if !archive.RemovesRecords(st.Effective) || scope.Name == "" && st.Config.Compact { // Such a stream inherits none.
			return nil
		}
		rows, err := b.opts.Catalog.Shards(ctx, st.StreamRow)
		for i := 0; i < len(rows) && err == nil; i++ {
			at := archive.AtOnce
			if shards++; shards > dueAtOnce {
				at = meta.MicrosOf(began.Add(time.Duration(shards-dueAtOnce) * dueSpacing))
			}
			err = b.opts.Catalog.ExpireAt(ctx, rows[i], at)
		}
		return err
	})
}
