package catalog

import (
	"context"
	"strings"

	"github.com/varve-io/varve/meta/kvstore"
)

// NameRange selects streams of one namespace.
type NameRange struct {
	Namespace string
	Prefix    string // The names begin with it.
	Exact     bool   // Prefix is a whole name, and the range has only that stream.
}

// Contains reports whether r includes every name of o.
func (r NameRange) Contains(o NameRange) bool {
	if r.Exact {
		return r == o
	}
	return r.Namespace == o.Namespace && strings.HasPrefix(o.Prefix, r.Prefix)
}

// Compare orders ranges by their first keys. A range comes before those that it contains.
func (r NameRange) Compare(o NameRange) int {
	if order := strings.Compare(r.key(""), o.key("")); order != 0 || r.Exact == o.Exact {
		return order
	}
	if r.Exact {
		return 1
	}
	return -1
}

// key returns the first key of the range in a folder whose keys end with a stream's name.
func (r NameRange) key(dir string) string { return dir + r.Namespace + "/" + escape(r.Prefix) }

// read returns up to limit rows of the range in such a folder. They follow the key after, which may lie outside the range.
func (r NameRange) read(ctx context.Context, kv kvstore.KV, dir, after string, limit int) (kvstore.Page, error) {
	request := kvstore.RangeRequest{Prefix: r.key(dir), Limit: limit}
	if after >= request.Prefix {
		if r.Exact || !strings.HasPrefix(after, request.Prefix) {
			return kvstore.Page{}, nil
		}
		request.After = after
	}
	if !r.Exact {
		return kv.Range(ctx, request)
	}
	row, found, _, err := kv.Get(ctx, request.Prefix)
	if !found {
		return kvstore.Page{}, err
	}
	return kvstore.Page{Items: []kvstore.KeyValue{row}}, err
}
