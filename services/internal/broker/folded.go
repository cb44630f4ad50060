package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/storage/tombstone"
)

func newFolder(b *Broker) *tombstone.Folder {
	o := &b.opts
	return tombstone.NewFolder(tombstone.Options{
		Catalog: o.Catalog, Store: o.Store, Elected: compactorHost{b}.elected, Now: b.wallClock.VerifiedTime,
		Interval: o.Purge, Period: o.FoldEvery, Logger: o.Logger, Metrics: b.events.metrics,
	})
}

// FoldedTombstones is [tombstone.WithPrefix].
func (b *Broker) FoldedTombstones(ctx context.Context, prefix meta.StreamName) (map[meta.StreamName]meta.Incarnation, error) {
	return tombstone.WithPrefix(ctx, b.opts.Catalog, b.opts.Store, prefix)
}

// A lookup collects replicas for lookupGather, and is repeated after a pause that doubles up to lookupPause.
const lookupGather, lookupPause = 100 * time.Millisecond, time.Hour

// foldedReplicas are replicas that have neither a row nor a tombstone in the catalog, and whose tombstone may have
// been folded. They serve nothing, and keep their data until the tombstone has been read from the bucket.
type foldedReplicas struct {
	added chan struct{}

	mu      sync.Mutex
	waiting map[*shard]bool // The value says that its alarm was raised.
	lookups int             // Since a replica was last added.
}

func newFoldedReplicas() *foldedReplicas {
	return &foldedReplicas{added: make(chan struct{}, 1), waiting: map[*shard]bool{}}
}

// suspend ends a replica without dropping its data. It reports false if the replica has ended before.
func (s *shard) suspend(why error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return false
	}
	s.keepData = true
	s.finish(why)
	return true
}

func (f *foldedReplicas) add(s *shard, why error) {
	if !s.suspend(why) {
		return
	}
	s.b.streams.Forget(s.id.Stream)
	s.b.cursors.Deleted(s.id.Stream)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting[s] = false
	f.lookups = 0
	job.Notify(f.added)
}

// run looks the replicas up until ctx ends.
func (f *foldedReplicas) run(ctx context.Context, b *Broker) error {
	var again time.Duration
	return job.Periodic{
		Name: job.Tombstones, Delay: job.UntilWoken, Wake: f.added, Next: func() time.Duration { return again },
		Pass: func(ctx context.Context) error {
			job.Sleep(ctx, lookupGather)
			left, lookups, err := f.lookUp(ctx, b)
			again = 0
			if left > 0 {
				again = job.Backoff{First: time.Second, Max: lookupPause}.Delay(lookups)
			}
			if err != nil {
				again = min(again, time.Minute)
				return fmt.Errorf("the local data of %d deleted shards stays, because reading folded tombstones failed: %w", left, err)
			}
			return nil
		},
	}.Run(ctx)
}

func (f *foldedReplicas) lookUp(ctx context.Context, b *Broker) (left, lookups int, _ error) {
	f.mu.Lock()
	shards := slices.Collect(maps.Keys(f.waiting))
	f.mu.Unlock()
	incarnations := make([]meta.Tombstone, len(shards))
	for i, s := range shards {
		incarnations[i] = meta.Tombstone{Stream: s.id.Stream, Through: s.id.Incarnation}
	}
	deleted, err := tombstone.Find(ctx, b.opts.Catalog, b.opts.Store, incarnations)
	for _, t := range deleted {
		b.watch.bury(t)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range shards {
		if b.shards.find(s.id) != s {
			delete(f.waiting, s)
		} else if err == nil && !f.waiting[s] {
			f.waiting[s] = true
			s.raiseAlarm(meta.Errorf(meta.ErrNotFound, "the catalog does not know this shard, and no tombstone in the bucket covers it; "+
				"its data is kept, and this broker must be restarted if the shard's row is put back"))
		}
	}
	f.lookups++
	return len(f.waiting), f.lookups, err
}
