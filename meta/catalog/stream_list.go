package catalog

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// ListAll lists the streams of all namespaces whose full names begin with prefix, from the first
// one after the name after, at most limit (0 means 1,000). The zero name starts at the beginning.
// The order is that of [meta.StreamName.Escaped]. Internal streams are left out.
func (x Streams) ListAll(ctx context.Context, prefix string, after meta.StreamName, limit int) (rows []StreamRow, more bool, err error) {
	if namespace, name, ok := strings.Cut(prefix, "/"); ok {
		prefix = namespace + "/" + escape(name)
	}
	var cursor string
	if after != (meta.StreamName{}) {
		cursor = after.Escaped()
	}
	items, more, err := x.listUsers(ctx, prefix, cursor, limit)
	for i := 0; err == nil && i < len(items); i++ {
		err = push(&rows, items[i], decodeStream)
	}
	return rows, more, err
}

// List lists a namespace's streams whose names begin with prefix, in the byte
// order of their escaped names ('/' as '~'), from the first one after `after`, at
// most limit (0 means 1,000). next is the cursor of the following page, "" at the end.
func (x Streams) List(ctx context.Context, namespace, prefix, after string, limit int) (rows []StreamRow, next string, err error) {
	if err := validateAnyNamespace(namespace); err != nil {
		return nil, "", err
	}
	dir := dirStreams + namespace + "/"
	items, more, err := x.c.list(ctx, dir, escape(prefix), escape(after), limit)
	if err != nil {
		return nil, "", err
	}
	for _, kv := range items {
		row, err := decodeStream(kv)
		if err != nil {
			return nil, "", err
		}
		rows = append(rows, row)
	}
	if more {
		next = rows[len(rows)-1].Name.Name
	}
	return rows, next, nil
}

// listUsers is [Catalog.list] on the streams of all namespaces but the internal one.
func (x Streams) listUsers(ctx context.Context, prefix, after string, limit int) ([]kvstore.KeyValue, bool, error) {
	// The keys of the internal streams lie between these two, because '0' follows '/'.
	const first, end = meta.InternalNamespace + "/", meta.InternalNamespace + "0"
	items, more, err := x.c.list(ctx, dirStreams, prefix, after, limit)
	at := slices.IndexFunc(items, func(kv kvstore.KeyValue) bool { return dirStreams+first <= kv.Key && kv.Key < dirStreams+end })
	if err != nil || at < 0 {
		return items, more, err
	}
	rest, more, err := x.c.list(ctx, dirStreams, prefix, end, len(items)-at)
	return append(items[:at], rest...), more, err
}

// validateAnyNamespace is [meta.ValidateNamespace] that also accepts [meta.InternalNamespace].
func validateAnyNamespace(name string) error {
	if name == meta.InternalNamespace {
		return nil
	}
	return meta.ValidateNamespace(name)
}

// Any reports whether any stream exists.
func (x Streams) Any(ctx context.Context) (bool, error) {
	p, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: dirStreams, Limit: 1})
	return len(p.Items) > 0, err
}

// Flat yields the streams of a namespace that have no "/" in their names, in the order of
// the names. It skips the others without reading all of them. A pair with an error is the last.
func (x Streams) Flat(ctx context.Context, namespace string) iter.Seq2[StreamRow, error] {
	return flat(ctx, x.c.kv, dirStreams+namespace+"/", decodeStream)
}
