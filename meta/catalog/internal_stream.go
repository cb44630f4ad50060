package catalog

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// validateAnyNamespace is [meta.ValidateNamespace] that also accepts [meta.InternalNamespace].
func validateAnyNamespace(name string) error {
	if name == meta.InternalNamespace {
		return nil
	}
	return meta.ValidateNamespace(name)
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
