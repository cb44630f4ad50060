package catalog

import (
	"bytes"

	"github.com/varve-io/varve/meta/catalog/paged"
)

// pagedFolders returns the folders that grow with the number of streams, and so keep their cold rows in pages.
// The list is a part of the stored format: a catalog that has pages has at least one for each of these folders.
func pagedFolders() []paged.Folder {
	return []paged.Folder{
		{Prefix: dirDeadlines, ByTime: true},
		{Prefix: dirExpiries, ByTime: true},
		{Prefix: dirStreams, KeepsCreated: true, SlowsDeletes: true},
		{Prefix: dirShards, Pins: isServed},
		{Prefix: dirLifetimes},
		{Prefix: dirCuts},
		{Prefix: dirTombstones},
		{Prefix: dirPurges, KeepsCreated: true},
		{Prefix: dirPackPurges},
	}
}

// isServed reports whether an encoded row is that of a served shard. Those stay loose, so that a failover reads no page.
func isServed(row []byte) bool { return bytes.Contains(row, []byte(`"state":"`+ShardServed+`"`)) }

// NewPager returns a pager for the catalog's rows. Packing changes no row, so it does not need the guards of c.
func NewPager(c *Catalog, opt paged.PagerOptions) *paged.Pager { return paged.NewPager(c.kv, opt) }
