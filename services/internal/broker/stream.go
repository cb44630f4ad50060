package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Stream is a stream with the settings that hold for it.
type Stream struct {
	catalog.StreamRow
	Effective catalog.StreamConfig
	Namespace catalog.NamespaceConfig
}

// Stream finds the stream that has a name now. A caller that means one creation
// of it names the incarnation; another one's is never returned in its place:
// meta.ErrDeleted.
func (b *Broker) Stream(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation) (Stream, error) {
	var s Stream
	if known, ok := b.routes.get(n, time.Now()); ok && (incarnation == 0 || known.Incarnation == incarnation) {
		s = *known
	} else {
		var err error
		if s, err = b.readStream(ctx, n); err != nil {
			return Stream{}, err
		}
	}
	if incarnation != 0 && s.Incarnation != incarnation {
		return Stream{}, meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d is gone, %d has its name", n, incarnation, s.Incarnation)
	}
	return s, nil
}

func (b *Broker) readStream(ctx context.Context, n meta.StreamName) (Stream, error) {
	row, err := b.opts.Catalog.Stream(ctx, n)
	if err != nil {
		b.routes.drop(n)
		return Stream{}, err
	}
	ns, err := b.opts.Catalog.Namespace(ctx, n.Namespace)
	if err != nil {
		return Stream{}, err
	}
	s := b.Effective(row, ns.Config)
	b.routes.put(n, &s, time.Now())
	b.renew(&s)
	return s, nil
}

// renew gives the shards of a stream its newest settings.
func (b *Broker) renew(st *Stream) {
	var list []*shard
	b.mu.RLock()
	if h := b.held[st.Name]; h != nil {
		for _, s := range h.shards {
			if s.id.Incarnation == st.Incarnation {
				list = append(list, s)
			}
		}
	}
	b.mu.RUnlock()
	for _, s := range list {
		s.mu.Lock()
		s.heed(st)
		s.mu.Unlock()
	}
}

// Effective fills in the settings of a stream from its namespace and the server.
func (b *Broker) Effective(row catalog.StreamRow, ns catalog.NamespaceConfig) Stream {
	return Stream{StreamRow: row, Namespace: ns, Effective: row.Config.Over(ns.Defaults).Over(b.opts.Defaults)}
}

// FindOrCreate is Stream for a first append (or read): where the namespace allows
// it, a name without a stream gets one.
func (b *Broker) FindOrCreate(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation, reading bool) (Stream, error) {
	s, err := b.Stream(ctx, n, incarnation)
	if incarnation != 0 || !errors.Is(err, meta.ErrNotFound) {
		return s, err
	}
	ns, nsErr := b.opts.Catalog.Namespace(ctx, n.Namespace)
	if errors.Is(nsErr, meta.ErrNotFound) && b.opts.AutoCreate && !reading {
		ns, nsErr = b.createNamespace(ctx, n.Namespace)
	}
	switch {
	case errors.Is(nsErr, meta.ErrNotFound) && !reading:
		return s, fmt.Errorf("%w: create it first with `varve namespace create %s --create-on-append`", nsErr, n.Namespace)
	case nsErr != nil:
		return s, nsErr
	case reading && !ns.Config.CreateOnRead:
		return s, err
	case !reading && !ns.Config.CreateOnAppend:
		return s, fmt.Errorf("%w: create it first with `varve stream create %s`", err, n)
	}
	if _, _, err := b.opts.Catalog.Create(ctx, catalog.CreateStream{Name: n}); err != nil && !errors.Is(err, meta.ErrExists) {
		return s, err
	}
	return b.readStream(ctx, n)
}

// CreateStream makes a stream that somebody asked for by name; its namespace too,
// where Options.AutoCreate lets namespaces come into being by use.
func (b *Broker) CreateStream(ctx context.Context, c catalog.CreateStream) (catalog.StreamRow, error) {
	row, _, err := b.opts.Catalog.Create(ctx, c)
	if !errors.Is(err, meta.ErrNotFound) || !b.opts.AutoCreate {
		return row, err
	}
	if _, err := b.createNamespace(ctx, c.Name.Namespace); err != nil {
		return row, err
	}
	row, _, err = b.opts.Catalog.Create(ctx, c)
	return row, err
}

// createNamespace makes the namespace of a first use, in which streams come into
// being by use as well; one that somebody else makes meanwhile is as good.
func (b *Broker) createNamespace(ctx context.Context, name string) (catalog.NamespaceRow, error) {
	row, err := b.opts.Catalog.CreateNamespace(ctx, name, catalog.NamespaceConfig{CreateOnAppend: true}, "")
	if errors.Is(err, meta.ErrExists) {
		return b.opts.Catalog.Namespace(ctx, name)
	}
	return row, err
}

// Forget drops what is cached of a name; for callers that changed its row.
func (b *Broker) Forget(n meta.StreamName) { b.routes.drop(n) }

// Delete removes a stream and all its data. safe is false when its tombstone
// could not be written to the bucket in time: the stream is deleted, but not yet
// safe against a restore; the broker goes on trying.
func (b *Broker) Delete(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation) (gone catalog.Deleted, safe bool, err error) {
	gone, err = b.opts.Catalog.Delete(ctx, n, incarnation)
	if err != nil {
		return gone, false, err
	}
	b.routes.drop(n)
	b.bury(gone.Tombstone)
	putCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tombstoneTimeout)
	defer cancel()
	if err := b.opts.Store.SecureTombstone(putCtx, meta.Tombstone{Stream: n, Through: gone.Stream.Incarnation}, true); err != nil {
		b.opts.Logger.Warn("stream is deleted, but not yet safe against a restore: its tombstone could not be written to the bucket; trying on",
			"stream", n.String(), "incarnation", gone.Stream.Incarnation, "error", err)
	} else {
		safe = true
	}
	b.purgeSoon()
	return gone, safe, nil
}

// PurgeWhole has also removed what snapshots keep of a name's deleted streams.
func (b *Broker) PurgeWhole(ctx context.Context, n meta.StreamName) error {
	defer b.purgeSoon()
	return b.opts.Catalog.PurgeWhole(ctx, n)
}

// tombstoneTimeout is how long a delete waits for the bucket.
const tombstoneTimeout = 10 * time.Second
