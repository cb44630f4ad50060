package clock

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/streamcache"
)

const (
	// recheckAgingEvery is how often the guard checks that a stream still has a retention by age.
	recheckAgingEvery = 10 * time.Minute
	// searchAgingTimeout bounds one search of the catalog for such a stream.
	searchAgingTimeout = time.Minute
	// searchAgingRows is after how many streams a search gives up, and assumes that there is one.
	searchAgingRows = 10_000
)

var errManyStreams = errors.New("too many streams to search")

// NoteAging records that a stream has a retention by age.
func (g *Guard) NoteAging(name meta.StreamName) { g.aging.name.Store(&name) }

// ExpiresByAge reports whether this broker knows of a stream with a retention by age.
// Without one, a suspended expiry has no effect.
func (g *Guard) ExpiresByAge() bool { return g.aging.name.Load() != nil }

// agingStream remembers one stream that has a retention by age.
type agingStream struct {
	catalog *catalog.Catalog
	streams *streamcache.Cache
	name    atomic.Pointer[meta.StreamName] // nil if none is known
	checked instant                         // 0 if a search is due; only the guard's goroutine uses it
}

// check searches the catalog for a stream with a retention by age when that is due, and when
// the known one has lost its retention. A failure is retried at the next interval.
func (a *agingStream) check(ctx context.Context, now instant) {
	known := a.name.Load()
	if a.checked != 0 && (known == nil || a.checked.age(now) < recheckAgingEvery) {
		return
	}
	a.checked = now
	ctx, cancel := context.WithTimeout(ctx, searchAgingTimeout)
	defer cancel()
	if known != nil && *known != (meta.StreamName{}) {
		if st, err := a.streams.Load(ctx, *known); !errors.Is(err, meta.ErrNotFound) && (err != nil || st.Effective.RetentionAge > 0 || st.Effective.Compact || st.Config.Expires()) {
			return
		}
	}
	found, err := a.find(ctx)
	if err != nil { // There may be one. The empty name makes the next check search again.
		found = &meta.StreamName{}
	}
	a.name.CompareAndSwap(known, found)
}

// find returns the first stream with a retention by age, or nil.
func (a *agingStream) find(ctx context.Context) (*meta.StreamName, error) {
	seen := 0
	for after := ""; ; {
		namespaces, next, err := a.catalog.Namespaces().List(ctx, "", after, 0)
		if err != nil {
			return nil, err
		}
		for _, ns := range namespaces {
			if found, err := a.findIn(ctx, ns, &seen); found != nil || err != nil {
				return found, err
			}
		}
		if after = next; after == "" {
			return nil, nil
		}
	}
}

func (a *agingStream) findIn(ctx context.Context, ns catalog.NamespaceRow, seen *int) (*meta.StreamName, error) {
	for after := ""; ; {
		if *seen >= searchAgingRows {
			return nil, errManyStreams
		}
		rows, next, err := a.catalog.Streams().List(ctx, ns.Name, "", after, 0)
		*seen += len(rows)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			if a.streams.Effective(row, ns.Config).Effective.RetentionAge > 0 || row.Config.Compact || row.Config.Expires() {
				return &row.Name, nil
			}
		}
		if after = next; after == "" {
			return nil, nil
		}
	}
}
