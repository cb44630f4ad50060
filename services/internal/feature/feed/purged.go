package feed

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
)

// [Purges.Confirm] waits for confirmWait, so that a client soon tries another broker, and looks every confirmPoll.
const confirmWait, confirmPoll = 3 * time.Second, 50 * time.Millisecond

// Purges is a broker's copy of the purges that the catalog records. It implements [queue.Feed] and [reader.Purges],
// and is safe for concurrent use. It reads nothing until the broker knows of a feed.
type Purges struct {
	catalog *catalog.Catalog
	now     func() meta.Micros
	use     func()
	used    chan struct{} // Closed by use.
	loaded  chan struct{} // Closed after the first read.
	version atomic.Uint64 // See [Purges.Version].

	registeredSince func(time.Time) bool
	lastRead        atomic.Pointer[time.Time]          // When a read of the whole list began that has succeeded.
	endWatch        atomic.Pointer[context.CancelFunc] // It makes [Purges.Run] read the whole list again.

	mu     sync.RWMutex
	byName purgeList
	added  uint64      // Counts the purges that were added.
	latest meta.Micros // No purge was learned later.
}

// purgeList has the last purge of each "namespace/name", which is the key of a copy.
type purgeList map[string]purge

type purge struct {
	through meta.Incarnation
	learned meta.Micros // By this process. The catalog does not record the time of a purge.
}

func (l purgeList) hides(copied *batch.View) bool {
	last, found := l[string(copied.Key)]
	if !found {
		return false
	}
	incarnation, _ := strconv.ParseUint(string(copied.Header(headerIncarnation)), 10, 64) // Only [copies.add] writes it.
	return meta.Incarnation(incarnation) <= last.through
}

// NewPurges returns an empty list. The caller runs it. RegisteredSince reports whether the broker has been
// registered from a time on without a break.
func NewPurges(cat *catalog.Catalog, now func() meta.Micros, registeredSince func(time.Time) bool) *Purges {
	p := &Purges{catalog: cat, now: now, registeredSince: registeredSince, used: make(chan struct{}), loaded: make(chan struct{}), byName: purgeList{}}
	p.use = sync.OnceFunc(func() { close(p.used) })
	return p
}

// AwaitUse waits until something needs the list. It reports false if ctx ends first.
func (p *Purges) AwaitUse(ctx context.Context) bool {
	select {
	case <-p.used:
		return true
	case <-ctx.Done():
		return false
	}
}

// Run follows the catalog from the first use of the list on, until ctx ends.
func (p *Purges) Run(ctx context.Context) error {
	if !p.AwaitUse(ctx) {
		return nil
	}
	var at meta.Revision
	markLoaded := sync.OnceFunc(func() { close(p.loaded) })
	return job.Periodic{
		Name: job.Feeds, Spacing: time.Second, Retry: job.Constant(time.Second),
		Pass: func(ctx context.Context) error {
			began := time.Now()
			purged, revision, err := p.catalog.PurgedNames().List(ctx, "")
			if err != nil {
				return err
			}
			p.Add(purged...)
			p.lastRead.Store(&began)
			at = revision
			markLoaded()
			return nil
		},
		Await: func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			p.endWatch.Store(&cancel)
			_ = p.catalog.PurgedNames().Watch(ctx, at, p.changed) // The next pass reads all again, and reports a lasting failure.
			return nil
		},
	}.Run(ctx)
}

// Confirmed reports whether the list has every purge that has returned. A purge waits only for the registered
// brokers, so that is unknown if this broker's registration may have expired since the list was last read.
func (p *Purges) Confirmed() bool {
	last := p.lastRead.Load()
	return last != nil && p.registeredSince(*last)
}

// Confirm has the list read again until it is [Purges.Confirmed], or fails after a short time.
func (p *Purges) Confirm(ctx context.Context) error {
	for waited := time.Duration(0); !p.Confirmed(); waited += confirmPoll {
		if end := p.endWatch.Load(); end != nil {
			(*end)()
		}
		if waited >= confirmWait || !job.Sleep(ctx, confirmPoll) {
			return meta.Errorf(meta.ErrUnavailable, "this broker has lost the catalog, and may have missed the purge of a feed's source: try again")
		}
	}
	return nil
}

// Await returns when the list has been read.
func (p *Purges) Await(ctx context.Context) error {
	p.use()
	select {
	case <-p.loaded:
		return nil
	default:
	}
	select {
	case <-p.loaded:
		return nil
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnavailable, "the list of purged streams has not been read from the catalog yet: %w", context.Cause(ctx))
	}
}

// Add records purges. Those that the catalog has forgotten stay true, so the order of calls does not matter.
func (p *Purges) Add(purged ...meta.Tombstone) {
	p.use()
	now := p.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range purged {
		name := t.Stream.String()
		if t.Through <= p.byName[name].through {
			continue
		}
		p.byName[name] = purge{through: t.Through, learned: now}
		p.latest = max(p.latest, now)
		p.added++
		p.version.Store(p.added)
	}
}

func (p *Purges) changed(t meta.Tombstone) {
	if t.Through != 0 {
		p.Add(t)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byName, t.Stream.String())
	if len(p.byName) == 0 {
		p.version.Store(0)
	}
}

// Version is 0 while the list is empty. It changes whenever the list grows.
func (p *Purges) Version() uint64 { return p.version.Load() }

// Hides reports whether the source of an encoded copy was purged.
func (p *Purges) Hides(copied *batch.View) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.byName.hides(copied)
}

// Selector returns a [Purges.Hides] that later purges do not change.
func (p *Purges) Selector() func(*batch.View) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return maps.Clone(p.byName).hides
}

// Purged is [Purges.Hides] for a decoded copy.
func (p *Purges) Purged(copied *batch.Record) bool {
	if p.Version() == 0 {
		return false
	}
	return p.has(string(copied.Key), meta.Incarnation(numberOf(copied, headerIncarnation)))
}

// Check returns [Purges.Purged] for one copy. The function keeps no reference to the record.
func (p *Purges) Check(copied *batch.Record) (purged func() bool) {
	source, incarnation := string(copied.Key), meta.Incarnation(numberOf(copied, headerIncarnation))
	return func() bool { return p.has(source, incarnation) }
}

// CheckAll is [Purges.Check] for several copies. The function reports whether any of them is purged.
func (p *Purges) CheckAll(copies []*batch.Record) (purged func() bool) {
	oldest := map[string]meta.Incarnation{}
	for _, copied := range copies {
		incarnation := meta.Incarnation(numberOf(copied, headerIncarnation))
		if known, found := oldest[string(copied.Key)]; !found || incarnation < known {
			oldest[string(copied.Key)] = incarnation
		}
	}
	return func() bool {
		if p.Version() == 0 {
			return false
		}
		for source, incarnation := range oldest {
			if p.has(source, incarnation) {
				return true
			}
		}
		return false
	}
}

func (p *Purges) has(source string, incarnation meta.Incarnation) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	last, found := p.byName[source]
	return found && incarnation <= last.through
}

// FirstAfter returns the first time after another at which this broker learned of the purge of a stream that a feed
// may have copied, or 0.
func (p *Purges) FirstAfter(feed *catalog.StreamRow, after meta.Micros) (first meta.Micros) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if p.latest <= after {
		return 0
	}
	namespaces := feed.SourceNamespaces()
	for source, last := range p.byName {
		if last.learned <= after || last.learned > cmp.Or(first, last.learned) {
			continue
		}
		namespace, name, _ := strings.Cut(source, "/")
		if slices.Contains(namespaces, namespace) && feed.Config.Feed.MayHave(name) {
			first = last.learned
		}
	}
	return first
}

// withoutPurged takes the copies from purged sources out of a message, so that none arrives after their erasure.
func (k *sink) withoutPurged(m *Message) error {
	if k.purges.Version() == 0 {
		return nil
	}
	parts, kept := slices.Clone(m.Parts), make([]bool, len(m.Parts))
	for i := range parts {
		kept[i] = !k.purges.has(parts[i].ID.Stream.String(), parts[i].ID.Incarnation)
		if !kept[i] {
			parts[i].Copies = 0
		}
	}
	data, err := k.acceptedCopies(m, kept)
	if err != nil {
		return err
	}
	m.Parts = parts
	m.Batch = data
	return nil
}
