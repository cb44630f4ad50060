// Package plan makes the decisions of the compactor and of a restore. It does no I/O and has no
// clock, and its tests run these decisions through every order of a few events.
//
// # What is needed
//
// A shard needs the state of some marks, and for each of them the records from its start offset
// to its end:
//
//   - the newest mark of the highest lineage, unless the stream is deleted. While that lineage
//     has only a cut, it is the mark that the cut continues;
//   - every mark that a snapshot names, unless the stream is purged.
//
// Records may lie in earlier lineages, so the cuts and first slices that lead there are needed too.
// Records that a restore discarded are not needed. Those that an abandon discarded are kept until
// the start offset passes them, because its cut may be older than the replica that continues.
// Of several slices that provide the same, one is needed.
//
// # A round
//
//	NewWindow(index, unknown packs, snapshots, tombstones), for each range of shards
//	  -> Totals.Rewrite: the caller writes any of the proposed packs, or none
//	  -> NewWindow again, with their directories
//	  -> Totals.Finish and Totals.Index: the packs to delete, and the next index
//
// The compactor has one range of shards in memory at a time. A [Window] decides what
// is needed of a range, and [Totals] adds up the windows for each pack.
//
// The index holds every slice of every pack that is kept, needed or not, so a purge finds all
// bytes of a stream. An entry leaves the index only with its pack, and a pack only when none of
// its slices is needed. Finish decides that from the directories of the packs that were written,
// so a rewrite that fails or is incomplete loses nothing.
//
// # What the caller must ensure
//
// The explorer fails if any of these rules is removed:
//
//   - A round commits only if the catalog's root, its pending cuts and its snapshot counter are
//     those that the round began with. The packs of a failed round are never used again.
//   - A root is published only while the catalog names it. It is deleted in the order of [Deletions].
//   - A deletion follows the publication of the root that lists it, and a check of the claim.
//   - A stream counts as deleted only once its tombstone is in the bucket.
//   - A snapshot or a cut names no mark older than the newest that a committed round has seen. So
//     they search the bucket only once the catalog's root is published.
//   - A generation publishes a root, then its level marker, and only then uploads or serves. The
//     first root of a restored cluster has a cut for every shard.
//
// Applications do not need this package; they use package sdk.
package plan
