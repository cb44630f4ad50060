package queueapi

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file finds the streams whose backlogs the metrics cover, and notices when their shards change.
//
// The catalog lists the internal stream of each queue, but its name has only a hash of the source's name. A broker
// learns that name when it leads a shard of the source or sees one change, and otherwise from the [Listing] of the namespace.

const (
	// searchRest times the duration of a search passes before the next one, up to maxSearchRest.
	searchRest, maxSearchRest = 100, time.Hour
	discoverTimeout           = 5 * time.Minute
	// maxIndexed is the size of the index from which it takes only streams with queues.
	maxIndexed = 10_000
)

// backlogIndex lists the streams that have queues, and those in which this broker has seen a group lag.
type backlogIndex struct {
	*state

	// Only discover uses these.
	following  bool
	nextSearch time.Time

	mu      sync.Mutex
	streams map[string]*indexedStream // By [meta.InternalPrefixOf].
	listed  bool                      // The internal streams were listed, and no change was missed since.
	missed  int                       // How often changes were missed.
	noted   int                       // The changes of internal streams since the last scrape.
}

// indexedStream is guarded by the lock of the index.
type indexedStream struct {
	name    meta.StreamName // It is zero until it is known.
	changed bool            // Its rows must be read again.
	busy    bool            // It is being measured.
	stale   bool            // A measurement is due and has not succeeded.
	streamBacklog
}

// add returns the entry for a prefix. x.mu is held.
func (x *backlogIndex) add(prefix string) *indexedStream {
	if x.streams[prefix] == nil {
		x.streams[prefix] = &indexedStream{changed: true}
	}
	return x.streams[prefix]
}

// noteChange takes the change of a shard's row.
func (x *backlogIndex) noteChange(c catalog.RowChange) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if c.Name == (meta.StreamName{}) {
		x.listed, x.missed = false, x.missed+1
		for _, s := range x.streams {
			s.changed = true
		}
	} else if prefix, ok := sourcePrefix(c.Name); ok {
		if x.noted++; x.noted <= maxIndexed || x.streams[prefix] != nil {
			x.add(prefix).changed = true
		} else { // The index must not grow without scrapes.
			x.listed, x.missed = false, x.missed+1
		}
	} else if s := x.streams[meta.InternalPrefixOf(c.Name)]; s != nil {
		s.name, s.changed = c.Name, true
	}
}

// sourcePrefix returns the key of the stream to which a [meta.DeadLetterStream] belongs.
func sourcePrefix(name meta.StreamName) (string, bool) {
	source, _, ok := strings.Cut(name.Name, "/dead/")
	return source + "/", ok && name.Internal()
}

// discover completes the index. Calls must not overlap.
func (x *backlogIndex) discover(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, discoverTimeout)
	defer cancel()
	if !x.following {
		at, err := x.catalog.Revision(ctx)
		if err != nil {
			return err
		}
		x.following = true
		x.noteChange(catalog.RowChange{})
		x.broker.GoQueue("backlog index", func(ctx context.Context) {
			x.catalog.FollowRows(ctx, catalog.AreaShards, at, x.noteChange, x.logFailure)
		})
	}
	x.mu.Lock()
	listed, missed := x.listed, x.missed
	x.noted = 0
	x.mu.Unlock()
	if !listed {
		err := x.core.EachStream(ctx, meta.InternalNamespace, "of/", func(row catalog.StreamRow) {
			if prefix, ok := sourcePrefix(row.Name); ok && row.Shards == queue.InternalShards {
				x.mu.Lock()
				defer x.mu.Unlock()
				x.add(prefix)
			}
		})
		if err != nil {
			return err
		}
	}
	if began := time.Now(); !listed || !began.Before(x.nextSearch) {
		if err := x.searchNames(ctx); err != nil {
			return err
		}
		x.nextSearch = time.Now().Add(min(searchRest*time.Since(began), maxSearchRest))
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.listed = missed == x.missed
	return nil
}

// searchNames names the entries that have no name, and removes those whose source no longer exists.
func (x *backlogIndex) searchNames(ctx context.Context) error {
	namespaces, namespaceLength := map[string]bool{}, len(meta.InternalPrefixOf(meta.StreamName{}))
	x.mu.Lock()
	for prefix, s := range x.streams {
		if s.name.Name == "" {
			namespaces[prefix[:namespaceLength]], s.changed = true, false
		}
	}
	x.mu.Unlock()
	if len(namespaces) == 0 {
		return nil
	}
	for after := ""; ; {
		rows, next, err := x.catalog.Namespaces().List(ctx, "", after, 0)
		for i := 0; i < len(rows) && err == nil; i++ {
			if namespaces[meta.InternalPrefixOf(meta.StreamName{Namespace: rows[i].Name})] {
				err = x.searchNamespace(ctx, rows[i].Name)
			}
		}
		if err != nil {
			return err
		} else if after = next; next == "" {
			break
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.streams, func(_ string, s *indexedStream) bool { return s.name.Name == "" && !s.changed })
	return nil
}

// searchNamespace names the entries of the streams in a namespace that have queues.
func (x *backlogIndex) searchNamespace(ctx context.Context, namespace string) error {
	find, err := x.listing.finder(ctx)
	if err != nil {
		return err
	}
	for candidate, err := range find(ctx, catalog.NameRange{Namespace: namespace}, "") {
		if err != nil {
			return err
		}
		if candidate.HasQueue {
			x.nameEntry(meta.StreamName{Namespace: namespace, Name: candidate.Name})
		}
	}
	return nil
}

func (x *backlogIndex) nameEntry(name meta.StreamName) {
	prefix := meta.InternalPrefixOf(name)
	x.mu.Lock()
	defer x.mu.Unlock()
	if s := x.streams[prefix]; s != nil && s.name.Name == "" {
		s.name, s.changed = name, true
	}
}

func (x *backlogIndex) logFailure(err error) {
	if err != nil {
		x.core.Logger.Debug("measuring the backlogs of groups and queues failed", "error", err)
	}
}
