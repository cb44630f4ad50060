package catalog

// RowsOf returns the store as a catalog sees it.
func RowsOf(c *Catalog) KV { return c.kv }
