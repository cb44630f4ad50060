package catalog

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// RowChange says that the row of a stream or a namespace was written or deleted.
type RowChange struct {
	// Name has no stream for a namespace. It is zero if any changes may have been missed.
	Name     meta.StreamName
	Revision meta.Revision
	Updated  bool // The row existed before, and still does.
}

// FollowRows reports the changes in [AreaStreams] or [AreaNamespaces] after a revision, until ctx ends.
// It passes each failure to read the catalog to failed, and tries again a second later.
func (c *Catalog) FollowRows(ctx context.Context, a Area, after meta.Revision, changed func(RowChange), failed func(error)) {
	for {
		err := c.watchRows(ctx, a, &after, changed)
		if ctx.Err() != nil {
			return
		}
		failed(err)
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
		if now, unread := c.Revision(ctx); unread == nil && (now < after || errors.Is(err, kvstore.ErrCompacted)) {
			after = now
			changed(RowChange{Revision: now, Updated: true})
		}
	}
}

func (c *Catalog) watchRows(ctx context.Context, a Area, after *meta.Revision, changed func(RowChange)) error {
	w := c.kv.Watch(ctx, a.prefix(), *after+1)
	defer w.Close()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case changes, ok := <-w.C():
			if !ok {
				return w.Err()
			}
			for _, e := range changes.Events {
				changed(RowChange{scopeOf(e.KV.Key, a.prefix()), e.KV.Mod, !e.Deleted && e.KV.Created != e.KV.Mod})
			}
			*after = changes.Revision
		}
	}
}

// scopeOf returns the namespace, and the stream if there is one, that follow a folder in a key.
func scopeOf(key, dir string) meta.StreamName {
	namespace, name, _ := strings.Cut(strings.TrimPrefix(key, dir), "/")
	name, _, _ = strings.Cut(name, "/")
	return meta.StreamName{Namespace: namespace, Name: strings.ReplaceAll(name, "~", "/")}
}
