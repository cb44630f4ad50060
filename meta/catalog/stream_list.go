package catalog

import (
	"context"
	"strings"

	"github.com/varve-io/varve/meta"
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
