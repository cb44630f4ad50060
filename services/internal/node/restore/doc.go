// Package restore makes a new cluster from the bucket of an old one. Package planner decides
// what the new cluster holds; this package claims the bucket, reads surviving logs and fills the catalog.
//
// A restore goes through these states, and can be repeated after a stop in any of them:
//
//	empty catalog -> restoring -> bucket claimed -> old deletes waited out -> rows written
//	              -> manifests rebuilt -> cuts published -> journal written -> restored
//
// Nothing is created or claimed before the source bucket is known to hold a cluster. The new
// cluster's generation is higher than that of every object that it takes over.
//
// If the bucket has shared objects, the new generation's first root indexes all slices that were
// found and has a cut for every restored shard. A later restore therefore ignores whatever this one
// discarded, and whatever the old cluster still writes. Missing records stop the restore before it
// writes a row, unless the operator accepts the loss. A bucket without shared objects gets no root.
//
// The package prints nothing and has no locks.
package restore
