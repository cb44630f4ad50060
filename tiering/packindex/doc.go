// Package packindex finds the slices of a shard in the packs of a bucket. It also reads and writes
// the objects whose formats package pack defines: packs, index parts, drafts and roots.
//
// # The view
//
// Manifests name offsets, never packs. To find a slice, an [Index] keeps one [View] for all shards: the
// newest root, and the uploaded packs which that root has not indexed. A search tries the index, then
// those packs' directories, then a fresh view. An offset that is still missing is an error. A damaged
// slice is replaced by a duplicate if there is one, and affects no other slice of its pack.
//
// # Invariants
//
//   - A view can lack slices or name deleted objects, but says nothing false, so it never expires.
//   - A listing of the uploads counts only if its root is still the newest one afterwards.
//   - A generation publishes its first root, then stores its level marker, and only then uploads a pack.
//   - A root is published within [Index.RootGrace] of the check that no later one exists.
//
// # Concurrency
//
// A view is replaced as a whole, so a search takes no lock. One refresh runs at a time, and the
// callers that wait for it share its result.
//
// The store of package tiering makes the index. Applications do not need this package; they use package sdk.
package packindex
