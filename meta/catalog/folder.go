package catalog

import (
	"context"
	"iter"
	"strings"

	"github.com/varve-io/varve/meta/kvstore"
)

// The bounds of one read of [Folder.Entries].
const minFolderRead, maxFolderRead = 16, 1000

// Folder lists streams like files: a slash in a name ends the name of a folder. A folder has no row, and exists
// while it has a stream.
type Folder struct {
	c         *Catalog
	namespace string
	prefix    string
}

// Folder returns the folder whose entries have names that begin with a prefix. If that does not end in a slash, it
// selects a part of a folder.
func (x Streams) Folder(namespace, prefix string) Folder { return Folder{x.c, namespace, prefix} }

// FolderEntry is a stream or a folder.
type FolderEntry struct {
	Name   string    // Without the namespace. That of a folder ends in a slash.
	Stream StreamRow // It is zero for a folder.
}

// IsFolder reports whether the entry is a folder.
func (e FolderEntry) IsFolder() bool { return strings.HasSuffix(e.Name, "/") }

// Entries yields the entries that follow the name after, in the order of [Streams.List]. It sees only the streams
// in the ranges, which must lie within the prefix, be sorted and not overlap. A pair with an error is the last.
//
// It skips the content of a folder, so the number of rows that it reads depends only on the number of entries.
func (f Folder) Entries(ctx context.Context, ranges []NameRange, after string) iter.Seq2[FolderEntry, error] {
	return func(yield func(FolderEntry, error) bool) {
		cursor := f.lastKey(after)
		for _, r := range ranges {
			for limit, more := minFolderRead, true; more; {
				page, err := r.read(ctx, f.c.kv, dirStreams, cursor, limit)
				if err != nil {
					yield(FolderEntry{}, err)
					return
				}
				entries := 0
				for _, row := range page.Items {
					if row.Key <= cursor { // It is in the folder that was yielded last.
						continue
					}
					entry, err := f.entryOf(row)
					if !yield(entry, err) || err != nil {
						return
					}
					cursor = f.lastKey(entry.Name)
					entries++
				}
				// Large reads save round trips among streams and small folders, but would be wasted in a large folder.
				limit = min(max(4*entries, minFolderRead), maxFolderRead)
				more = page.More
			}
		}
	}
}

// lastKey returns the key after which the entries that follow a name begin.
func (f Folder) lastKey(name string) string {
	key := dirStreams + f.namespace + "/" + escape(name)
	if strings.HasSuffix(name, "/") {
		return key + "\x7f" // This is greater than every character of a name.
	}
	return key
}

// entryOf returns the entry that is or contains a stream.
func (f Folder) entryOf(row kvstore.KeyValue) (FolderEntry, error) {
	stream, err := decodeStream(row)
	if err != nil {
		return FolderEntry{}, err
	}
	if part, _, nested := strings.Cut(strings.TrimPrefix(stream.Name.Name, f.prefix), "/"); nested {
		return FolderEntry{Name: f.prefix + part + "/"}, nil
	}
	return FolderEntry{Name: stream.Name.Name, Stream: stream}, nil
}
