package catalog

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// inlineRows is how many rows of one folder a request may count.
const inlineRows = kvstore.MaxPage

// errManyRows says that a folder has more than inlineRows rows of a namespace.
var errManyRows = errors.New("the namespace has too many rows to count them in a request")

// rowCounter adds up rows of a namespace. It holds a page at a time.
type rowCounter struct {
	kv     kvstore.KV
	at     meta.Revision // With 0, each page is read at the newest revision.
	inline bool          // It fails with errManyRows instead of reading a second page.
	usage  Usage
}

// ownRows and internalRows return what follows a folder in the keys of a namespace's streams and internal streams.
func ownRows(namespace string) string { return namespace + "/" }

func internalRows(namespace string) string {
	return meta.InternalNamespace + "/" + escape(meta.InternalPrefixOf(meta.StreamName{Namespace: namespace}))
}

// countAll counts all rows of a namespace.
func (n rowCounter) countAll(ctx context.Context, namespace string) (Usage, error) {
	return n.count(ctx, tenantDirs[:], ownRows(namespace), internalRows(namespace))
}

// count counts the rows with one of the prefixes in some folders. Tombstones are counted only together with streams.
func (n rowCounter) count(ctx context.Context, dirs []string, prefixes ...string) (Usage, error) {
	for _, dir := range dirs {
		if dir == dirTombstones {
			continue
		}
		for _, prefix := range prefixes {
			if err := n.addFolder(ctx, dir, prefix, dir == dirStreams && slices.Contains(dirs, dirTombstones)); err != nil {
				return Usage{}, err
			}
		}
	}
	n.usage.Names += n.usage.Streams + n.usage.Queues
	return n.usage, nil
}

// page reads the rows of a folder that follow a name, which is empty for the first.
func (n *rowCounter) page(ctx context.Context, dir, prefix, after string) (kvstore.Page, error) {
	r := kvstore.RangeRequest{Prefix: dir + prefix, Limit: inlineRows, Revision: n.at}
	if after != "" {
		r.After = dir + after
	}
	page, err := n.kv.Range(ctx, r)
	if err != nil {
		return page, err
	}
	if n.inline && page.More {
		return page, errManyRows
	}
	return page, nil
}

func (n *rowCounter) addFolder(ctx context.Context, dir, prefix string, withTombstones bool) error {
	for after, more := "", true; more; {
		page, err := n.page(ctx, dir, prefix, after)
		if err != nil {
			return err
		}
		for _, kv := range page.Items {
			n.add(dir, kv)
		}
		if withTombstones {
			if err := n.addDeletedNames(ctx, prefix, after, page); err != nil {
				return err
			}
		}
		if more = page.More; more {
			after = page.Items[len(page.Items)-1].Key[len(dir):]
		}
	}
	return nil
}

func (n *rowCounter) add(dir string, kv kvstore.KeyValue) {
	n.usage.Bytes += rowBytes(kv)
	switch internal := scopeOf(kv.Key, dir).Internal(); {
	case dir == dirStreams && internal:
		n.usage.Queues++
	case dir == dirStreams:
		n.usage.Streams++
	case dir == dirShards && !internal:
		n.usage.Shards++
	}
}

// addDeletedNames counts the tombstones in the range of names that a page of streams covers. They are read after that
// page, so a stream that is deleted in between is found in one of the two.
func (n *rowCounter) addDeletedNames(ctx context.Context, prefix, after string, streams kvstore.Page) error {
	rest := streams.Items
	for more := true; more; {
		page, err := n.page(ctx, dirTombstones, prefix, after)
		if err != nil {
			return err
		}
		for _, kv := range page.Items {
			after = kv.Key[len(dirTombstones):]
			for len(rest) > 0 && rest[0].Key[len(dirStreams):] < after {
				rest = rest[1:]
			}
			if len(rest) == 0 && streams.More {
				return nil
			}
			n.usage.Bytes += rowBytes(kv)
			if len(rest) == 0 || rest[0].Key[len(dirStreams):] != after {
				n.usage.Names++
			}
		}
		more = page.More
	}
	return nil
}
