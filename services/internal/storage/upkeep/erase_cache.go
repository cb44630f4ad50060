package upkeep

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

// cacheLookups is how many streams are looked up at once.
const cacheLookups = 16

// eraseCache removes deleted streams from the disk cache. Any broker may have read a stream from the bucket, so each
// cached stream is looked up in the catalog: when it is first seen, and again when its row changes.
func (e *Eraser) eraseCache(ctx context.Context) error {
	pruner := e.opts.Store.CachePruner()
	live := &liveStreams{catalog: e.opts.Catalog}
	defer live.watching.Wait()
	return job.Periodic{Name: job.Erasure, Delay: 2 * eraseEvery, Every: 2 * eraseEvery, Pass: func(pass context.Context) error {
		err := pruner.PruneDeleted(func(cached []tiering.CachedStream) ([]tiering.CachedStream, error) {
			return live.deleted(ctx, cached)
		})
		if err != nil {
			return e.failed(pass, "disk cache", err)
		}
		return nil
	}}.Run(ctx)
}

// liveStreams remembers which cached streams are known to exist.
type liveStreams struct {
	catalog   *catalog.Catalog
	watching  sync.WaitGroup
	following bool // Only deleted uses it.

	mu sync.Mutex
	// current has the incarnation of each name whose row has not changed since its lookup began. It is 0 during the lookup.
	current map[meta.StreamName]meta.Incarnation
}

// deleted returns those of the streams that no longer exist. After an error it returns the ones that it has found.
// The first call with a stream starts a watch, which ends with ctx.
func (l *liveStreams) deleted(ctx context.Context, cached []tiering.CachedStream) (gone []tiering.CachedStream, _ error) {
	unknown := l.retain(cached)
	if len(unknown) == 0 {
		return nil, nil
	}
	bounded, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if !l.following {
		at, err := l.catalog.Revision(bounded)
		if err != nil {
			return nil, err
		}
		l.following = true
		l.watching.Go(func() {
			l.catalog.FollowRows(ctx, catalog.AreaStreams, at, l.changed, func(error) { l.changed(catalog.RowChange{}) })
		})
	}
	var mu sync.Mutex
	var lookups errgroup.Group
	lookups.SetLimit(cacheLookups)
	for name, incarnations := range unknown {
		lookups.Go(func() error {
			current, err := l.lookUp(bounded, name)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			for _, incarnation := range incarnations {
				if incarnation != current {
					gone = append(gone, tiering.CachedStream{Name: name, Incarnation: incarnation})
				}
			}
			return nil
		})
	}
	err := lookups.Wait()
	return gone, err
}

// retain forgets the names that have left the cache, and returns the incarnations that are not known to exist.
func (l *liveStreams) retain(cached []tiering.CachedStream) (unknown map[meta.StreamName][]meta.Incarnation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	kept := make(map[meta.StreamName]meta.Incarnation, len(cached))
	unknown = map[meta.StreamName][]meta.Incarnation{}
	for _, s := range cached {
		if current := l.current[s.Name]; current != 0 && current == s.Incarnation {
			kept[s.Name] = current
		} else {
			unknown[s.Name] = append(unknown[s.Name], s.Incarnation)
		}
	}
	l.current = kept
	return unknown
}

// lookUp returns the incarnation that has a name, or 0.
func (l *liveStreams) lookUp(ctx context.Context, name meta.StreamName) (meta.Incarnation, error) {
	l.mu.Lock()
	l.current[name] = 0
	l.mu.Unlock()
	row, err := l.catalog.Stream(ctx, name)
	if errors.Is(err, meta.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, unchanged := l.current[name]; unchanged {
		l.current[name] = row.Incarnation
	}
	return row.Incarnation, nil
}

// changed has a name looked up again, or all names if changes may have been missed.
func (l *liveStreams) changed(c catalog.RowChange) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.Name == (meta.StreamName{}) {
		clear(l.current)
	} else {
		delete(l.current, c.Name)
	}
}
