package paged

import (
	"context"
	"strings"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/internal/rowpage"
	"github.com/varve-io/varve/meta/kvstore"
)

// Watch implements [kvstore.KV]. It reports a marker as a delete, and nothing for packing. Only a watch of all keys gets those
// revisions, without events, so that its user can wait for any revision.
func (p *Store) Watch(ctx context.Context, prefix string, from meta.Revision) kvstore.Watch {
	if p.folders.find(prefix) == nil && !p.folders.spannedBy(prefix) {
		return p.KV.Watch(ctx, prefix, from)
	}
	w := &rowWatch{store: p.KV, folders: p.folders, beneath: p.KV.Watch(ctx, prefix, from), changes: make(chan kvstore.Changes), ended: make(chan struct{})}
	running, cancel := context.WithCancel(ctx)
	w.cancel = cancel
	go func() {
		defer close(w.ended)
		defer close(w.changes)
		defer cancel()
		err := w.forward(running, prefix == "")
		w.beneath.Close()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.err = err
	}()
	return w
}

type rowWatch struct {
	folders layout
	store   kvstore.KV
	beneath kvstore.Watch
	changes chan kvstore.Changes
	cancel  context.CancelFunc
	ended   chan struct{}
	enabled meta.Revision // The revision that enabled pages, once it is known. A rewind ends the watch.

	mu  sync.Mutex
	err error
}

func (w *rowWatch) C() <-chan kvstore.Changes { return w.changes }

func (w *rowWatch) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

func (w *rowWatch) Close() {
	w.cancel()
	<-w.ended
}

// forward delivers changes until the watch ends, and says why it did.
func (w *rowWatch) forward(ctx context.Context, everyRevision bool) error {
	for {
		var changes kvstore.Changes
		var open bool
		select {
		case changes, open = <-w.beneath.C():
		case <-ctx.Done():
			return ctx.Err()
		}
		if !open {
			return w.beneath.Err()
		}
		events, err := w.rowEvents(ctx, changes.Events)
		if err != nil {
			return err
		}
		if len(events) == 0 && len(changes.Events) > 0 && !everyRevision {
			continue
		}
		select {
		case w.changes <- kvstore.Changes{Revision: changes.Revision, Events: events}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// rowEvents turns the events of the store beneath into those of rows.
func (w *rowWatch) rowEvents(ctx context.Context, stored []kvstore.Event) (events []kvstore.Event, _ error) {
	asked := false
	for _, e := range stored {
		f := w.folders.find(e.KV.Key)
		switch {
		case f == nil && strings.HasPrefix(e.KV.Key, rowpage.Dir):
		case f == nil:
			events = append(events, e)
		case !e.Deleted:
			row, present, err := f.looseRow(e.KV)
			if err != nil {
				return nil, err
			}
			if !present {
				row = kvstore.KeyValue{Key: e.KV.Key, Mod: e.KV.Mod}
			}
			events = append(events, kvstore.Event{KV: row, Deleted: !present})
		default: // Once pages are enabled, only packing deletes a key.
			if w.enabled == 0 && !asked {
				kv, _, _, err := w.store.Get(readscope.Strict(ctx), keyPagesEnabled)
				if err != nil {
					return nil, err
				}
				w.enabled = kv.Created
				asked = true
			}
			if w.enabled == 0 || e.KV.Mod <= w.enabled {
				events = append(events, e)
			}
		}
	}
	return events, nil
}
