// Package planner reads a bucket and decides what a cluster that continues from it would hold. A restore,
// a verification, a backup copy, an export and the adoption of a left-out stream all begin with the same [Plan].
//
// # Steps
//
//  1. The inventory reads the journal and a snapshot, and lists manifests, segments, slices and tombstones.
//     It sorts these facts by stream, on disk. All later steps take a batch of streams at a time.
//  2. The decision has no I/O. It gives each incarnation a fate, and each shard the archive mark from which it
//     continues. It goes by the shards' timelines. history.go infers those for buckets that record none.
//  3. The check asks whether the objects of each mark exist. If they do not, or if later segments exist, it
//     puts the shard together from what is left. Then it chooses the stream's settings. A deep check first reads
//     the slices of the whole batch in the order of the packs, and examines only the shards that fail.
//     Unless the plan returns to a snapshot, it also sets groups and queues back; see positions.go.
//  4. The application imports the rows, writes the changed manifests and the cuts, or copies the objects.
//
// [Read] does the first three and writes nothing to the bucket.
//
// # Invariants
//
//   - No object of an earlier cluster is changed or deleted.
//   - Damage to one shard's objects is a loss of that shard, and never an error of the plan.
//   - No group or queue is ahead of the time before which all shards were archived, or a notice names it.
//   - What an earlier restore discarded does not return by itself. It is reported, and can be exported.
//   - An object counts as lost only if a request for its key fails, and a later inventory still needs it.
//   - Memory grows with the damage, the packs and the recent deletes, but not with the streams or the folded tombstones.
//
// The package prints nothing. Its goroutines end with the call that starts them.
package planner
