package catalog

import "github.com/varve-io/varve/meta/kvstore"

// RowsOf returns the store as a catalog sees it.
func RowsOf(c *Catalog) kvstore.KV { return c.kv }
