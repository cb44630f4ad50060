package broker

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

const (
	// reportTimeEvery is how often a verified clock is written to the catalog, while the log
	// is written or a stream has a retention by age. An idle broker writes nothing otherwise.
	reportTimeEvery = 30 * time.Second
	// recheckAgingEvery is how often the broker checks that a stream still has a retention by age.
	recheckAgingEvery = 10 * time.Minute
	// searchAgingTimeout bounds one search of the catalog for such a stream.
	searchAgingTimeout = time.Minute
)

// timeReport is the broker's situation when it last wrote the time to the catalog.
type timeReport struct {
	at     moment // 0: a report is due
	logged int64
	boots  []meta.BootNonce // of the other brokers
}

func (b *Broker) newTimeReport() timeReport {
	r := timeReport{at: b.moment(), logged: b.logged.Load()}
	for _, row := range b.near.all() {
		if row.ID != b.self.Broker {
			r.boots = append(r.boots, row.Boot)
		}
	}
	return r
}

// due reports whether the time should be written again. A broker that has started since the
// last report may be waiting for it.
func (r timeReport) due(now timeReport, aging bool) bool {
	started := slices.ContainsFunc(now.boots, func(boot meta.BootNonce) bool { return !slices.Contains(r.boots, boot) })
	return r.at == 0 || started || r.at.age(now.at) >= reportTimeEvery && (aging || now.logged != r.logged)
}

// reportTime writes the time to the catalog if the clock is verified, and reports whether it has.
// The upkeep logs an outage of the catalog.
func (b *Broker) reportTime(ctx context.Context) bool {
	c, now := b.wallClock.load(), b.readClock()
	if !c.verified(now) || !c.corroborated && b.ExpirySuspended() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, checkClockEvery)
	defer cancel()
	return b.opts.Catalog.NoteVerifiedTime(ctx, now.wall) == nil
}

// agingStream remembers one stream that has a retention by age.
type agingStream struct {
	name    atomic.Pointer[meta.StreamName] // nil: none is known
	checked moment                          // 0: a search is due; only the clock guard uses it
}

func (a *agingStream) note(name meta.StreamName) { a.name.Store(&name) }

// ExpiresByAge reports whether this broker knows of a stream with a retention by age.
// Without one, a suspended expiry has no effect.
func (b *Broker) ExpiresByAge() bool { return b.wallClock.aging.name.Load() != nil }

// checkAging searches the catalog for a stream with a retention by age when that is due,
// and when the known one has lost its retention. A failure is retried at the next interval.
func (b *Broker) checkAging(ctx context.Context) {
	a, now := &b.wallClock.aging, b.moment()
	known := a.name.Load()
	if a.checked != 0 && (known == nil || a.checked.age(now) < recheckAgingEvery) {
		return
	}
	a.checked = now
	ctx, cancel := context.WithTimeout(ctx, searchAgingTimeout)
	defer cancel()
	if known != nil && *known != (meta.StreamName{}) {
		if st, err := b.readStream(ctx, *known); !errors.Is(err, meta.ErrNotFound) && (err != nil || st.Effective.RetentionAge > 0) {
			return
		}
	}
	found, err := b.findAging(ctx)
	if err != nil { // There may be one. The empty name makes the next check search again.
		found = &meta.StreamName{}
	}
	a.name.CompareAndSwap(known, found)
}

// findAging returns the first stream with a retention by age, or nil.
func (b *Broker) findAging(ctx context.Context) (*meta.StreamName, error) {
	for after := ""; ; {
		namespaces, next, err := b.opts.Catalog.Namespaces(ctx, "", after, 0)
		if err != nil {
			return nil, err
		}
		for _, ns := range namespaces {
			if found, err := b.findAgingIn(ctx, ns); found != nil || err != nil {
				return found, err
			}
		}
		if after = next; after == "" {
			return nil, nil
		}
	}
}

func (b *Broker) findAgingIn(ctx context.Context, ns catalog.NamespaceRow) (*meta.StreamName, error) {
	for after := ""; ; {
		rows, next, err := b.opts.Catalog.Streams(ctx, ns.Name, "", after, 0)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			if b.Effective(row, ns.Config).Effective.RetentionAge > 0 {
				return &row.Name, nil
			}
		}
		if after = next; after == "" {
			return nil, nil
		}
	}
}
