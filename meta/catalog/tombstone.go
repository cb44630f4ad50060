package catalog

// Tombstones records up to which incarnation each name is deleted. A tombstone only goes up, until it is folded into
// a file in the bucket.
type Tombstones struct{ c *Catalog }
