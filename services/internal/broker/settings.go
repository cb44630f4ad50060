package broker

import (
	"context"
	"errors"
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
)

// settingsWatch brings new settings to the shards of this broker, also to those that no client uses.
type settingsWatch struct {
	b       *Broker
	reloads *job.Queue // Its keys are scopes, as in [catalog.RowChange].
}

// followSettings starts the watch after a revision at which no stream had been read yet.
func (b *Broker) followSettings(after meta.Revision) {
	w := &settingsWatch{b: b, reloads: job.NewQueue(job.QueueOptions{
		Name: job.Settings, Workers: 4, Retry: job.Backoff{First: time.Second, Max: 5 * time.Second}, Patience: 2 * time.Hour,
	})}
	for _, area := range []catalog.Area{catalog.AreaStreams, catalog.AreaNamespaces} {
		b.opts.Group.Go("settings watch", func(ctx context.Context) error {
			b.opts.Catalog.FollowRows(ctx, area, after, w.changed, w.failed)
			return nil
		})
	}
	b.opts.Group.Go("settings", w.reloads.Run)
	if b.shards.len() > 0 {
		w.reloads.AddAfter("all streams after the start", settleAfterStart, func(ctx context.Context) error { return w.reload(ctx, meta.StreamName{}) })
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
		w.reloads.Add(c.Name, func(ctx context.Context) error { return w.reload(ctx, c.Name) })
	}
}

// reload applies the settings of a stream, of a namespace or, with the zero scope, of all streams to their shards.
// It reads only the streams of which this broker has a shard.
func (w *settingsWatch) reload(ctx context.Context, scope meta.StreamName) error {
	if scope.Name != "" {
		return w.reloadStream(ctx, scope)
	}
	for _, name := range w.b.shards.allNames() {
		if name.Internal() || scope.Namespace != "" && name.Namespace != scope.Namespace {
			continue
		}
		if err := w.reloadStream(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (w *settingsWatch) reloadStream(ctx context.Context, name meta.StreamName) error {
	return w.b.streams.Each(ctx, name, func(st *Stream) error {
		for _, s := range w.b.shards.matching(st.Name, func(s *shard) bool { return s.id.Incarnation == st.Incarnation }) {
			switch outdated, unopened := s.compareSettings(st); {
			case unopened && archive.RemovesRecords(st.Effective):
				if err := w.b.wakes.Offer(ctx, wakeKey{s.id, forRetention}, w.b.retentionWake(s.id)); err != nil {
					return err
				}
				job.Sleep(ctx, retentionPause)
			case outdated: // The row may be older than what the shard has.
				if _, err := w.b.streams.Load(ctx, st.Name); !errors.Is(err, meta.ErrNotFound) && err != nil {
					return err
				}
			}
		}
		return ctx.Err()
	})
}

// compareSettings reports whether the shard knows other settings, and whether it has had no leader
// since the broker started.
func (s *shard) compareSettings(st *Stream) (outdated, unopened bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settings.known() && s.settings != s.b.facts.of(st), s.awake == nil && s.asleep == nil && s.number != 0
}

// KnownConfig returns the own settings of a shard's stream without asking the catalog. It reports false
// unless they are in the cache or this broker has a replica of the shard.
func (b *Broker) KnownConfig(id meta.ShardID) (catalog.StreamConfig, bool) {
	if config, ok := b.streams.KnownConfig(id); ok {
		return config, true
	}
	s := b.shards.find(id)
	if s == nil {
		return catalog.StreamConfig{}, false
	}
	st, known := s.knownStream()
	return st.Config, known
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
	return Stream{StreamRow: row, Effective: *s.config()}, known && s.gone == nil
}
