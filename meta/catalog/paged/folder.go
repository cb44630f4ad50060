package paged

import (
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/rowpage"
)

// Folder describes a range of keys whose rows are packed.
type Folder struct {
	// Prefix begins all keys of the folder. It ends in a slash.
	Prefix string
	// KeepsCreated keeps [kvstore.KeyValue.Created], for which each put must read and guard the row that it replaces.
	KeepsCreated bool
	// ByTime says that the keys begin with a time, and are mostly deleted from the front.
	ByTime bool
	// SlowsDeletes says that a delete adds much to the backlog of the pager, and so is delayed while that is too large.
	SlowsDeletes bool
	// Pins, unless it is nil, selects the rows that always stay loose, so that reading them needs no page.
	Pins func(value []byte) bool
}

// end is the upper bound of the folder's last page.
func (f *Folder) end() string { return strings.TrimSuffix(f.Prefix, "/") + "0" } // '0' follows '/'.

// pagesPrefix begins the keys of the folder's pages, and no others.
func (f *Folder) pagesPrefix() string { return rowpage.Dir + strings.TrimSuffix(f.Prefix, "/") }

// pinned reports whether a row stays loose.
func (f *Folder) pinned(value []byte) bool { return f.Pins != nil && f.Pins(value) }

// layout has the paged folders of a store. It never changes, so a pointer into it identifies a folder.
type layout []Folder

// find returns the paged folder of a key or a prefix, or nil.
func (l layout) find(key string) *Folder {
	for i := range l {
		if strings.HasPrefix(key, l[i].Prefix) {
			return &l[i]
		}
	}
	return nil
}

// spannedBy reports whether a prefix that is in no paged folder covers one, or the keys of pages.
func (l layout) spannedBy(prefix string) bool {
	return strings.HasPrefix(rowpage.Dir, prefix) || slices.ContainsFunc(l, func(f Folder) bool {
		return len(prefix) < len(f.Prefix) && strings.HasPrefix(f.Prefix, prefix)
	})
}

func errSpansPages(prefix string) error {
	return meta.Invalidf("catalog prefix %q covers paged folders: name one folder", prefix)
}
