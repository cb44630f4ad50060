package feed

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
)

// Purges is a broker's copy of the purges that the catalog records. It implements [queue.Feed], and is safe for
// concurrent use. It reads nothing until it is first needed.
type Purges struct {
	catalog *catalog.Catalog
	used    atomic.Bool
	wanted  chan struct{}
	loaded  chan struct{} // Closed after the first read.
	count   atomic.Int64  // Of through, so that most jobs need no lock.

	mu      sync.RWMutex
	through map[string]meta.Incarnation // By "namespace/name", which is the key of a copy.
}

// NewPurges returns an empty list. The caller runs it.
func NewPurges(cat *catalog.Catalog) *Purges {
	return &Purges{catalog: cat, wanted: make(chan struct{}, 1), loaded: make(chan struct{}), through: map[string]meta.Incarnation{}}
}

// Run follows the catalog from the first call of [Purges.Await] on, until ctx ends.
func (p *Purges) Run(ctx context.Context) error {
	select {
	case <-p.wanted:
	case <-ctx.Done():
		return nil
	}
	var at catalog.Revision
	markLoaded := sync.OnceFunc(func() { close(p.loaded) })
	return job.Periodic{
		Name: job.Feeds, Spacing: time.Second, Retry: job.Constant(time.Second),
		Pass: func(ctx context.Context) error {
			purged, revision, err := p.catalog.Purged(ctx, "")
			if err != nil {
				return err
			}
			p.Add(purged...)
			at = revision
			markLoaded()
			return nil
		},
		Await: func(ctx context.Context) error {
			_ = p.catalog.WatchPurged(ctx, at, p.changed) // The next pass reads all again, and reports a lasting failure.
			return nil
		},
	}.Run(ctx)
}

// Await returns when the list has been read.
func (p *Purges) Await(ctx context.Context) error {
	p.used.Store(true)
	job.Notify(p.wanted)
	select {
	case <-p.loaded:
		return nil
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnavailable, "the list of purged streams has not been read from the catalog yet: %w", context.Cause(ctx))
	}
}

// Add records purges. Those that the catalog has forgotten stay true, so the order of calls does not matter.
func (p *Purges) Add(purged ...meta.Tombstone) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range purged {
		name := t.Stream.String()
		p.through[name] = max(p.through[name], t.Through)
	}
	p.count.Store(int64(len(p.through)))
}

// Announce is [Purges.Add] for purges that the watch is about to report. It drops them if nothing has needed the list,
// because the first read then finds them.
func (p *Purges) Announce(purged ...meta.Tombstone) {
	if p.used.Load() {
		p.Add(purged...)
	}
}

func (p *Purges) changed(t meta.Tombstone) {
	if t.Through != 0 {
		p.Add(t)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.through, t.Stream.String())
	p.count.Store(int64(len(p.through)))
}

// Purged reports whether the source of a copy was purged.
func (p *Purges) Purged(copied *batch.Record) bool {
	if p.count.Load() == 0 {
		return false
	}
	return p.has(string(copied.Key), meta.Incarnation(numberOf(copied, headerIncarnation)))
}

// Check returns [Purges.Purged] for one copy. The function keeps no reference to the record.
func (p *Purges) Check(copied *batch.Record) (purged func() bool) {
	source, incarnation := string(copied.Key), meta.Incarnation(numberOf(copied, headerIncarnation))
	return func() bool { return p.has(source, incarnation) }
}

func (p *Purges) has(source string, incarnation meta.Incarnation) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	through, found := p.through[source]
	return found && incarnation <= through
}
