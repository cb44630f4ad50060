// Package gc deletes the objects that a broker's shards no longer need, and those of deleted
// streams. Package tiering decides what is garbage; this package decides when to look for
// it, and when and by whom it is deleted.
//
// # Live shards
//
// When a leader writes a manifest, the difference from its parent names the retired objects.
// They are queued in memory and deleted by name once their grace is over. The queue is never
// stored. It can be rebuilt by a scan, which lists the shard's objects, and every way of losing
// the queue leads to one:
//
//	the epoch ends                 the next leader scans
//	a lone replica restarts        its broker scans, and leads the shard if it finds garbage
//	the shard hibernates           a note in the catalog names the broker that holds the queue;
//	                               if that broker's process ends, another one scans
//	a snapshot pins an object      the object leaves the queue; deleting the snapshot writes a note
//	an upload is given up          its broker scans, or writes a note if it no longer leads
//
// An audit writes a note for every shard once a month. It finds what a listing omitted and what
// an older release left behind.
//
// In a bucket with packs, most shards have no objects of their own. One listing of all streams
// then precedes the scans that are due together, and the shards that it does not show are skipped.
// Slices are removed by package repack.
//
// # Deleted streams
//
// Purges are listed in the catalog and divided among the registered brokers. Writing tombstones,
// purging and collecting live shards have separate workers, so none of them waits for another.
// Purges that begin together share one file of tombstones and one listing, and only those with objects of their
// own continue alone. A finished purge is checked again by further listings until the grace is over.
// Each purge leaves a note for the compactor before it deletes anything.
//
// # Invariants
//
//   - A listing proposes candidates and never proves anything. The proof is a manifest that the
//     log or a hibernating shard's row names, or a tombstone that was read from the bucket.
//   - An object is deleted only after the same pass has read the newest manifest, and what that has in
//     the object's place. Damage there keeps all garbage of the shard, and is noted for a repair.
//   - Snapshots are read after an object is known to be garbage and before it is deleted.
//   - A shard's objects are deleted only if its row still has the lineage and epoch in which they
//     were proven to be garbage, or if this broker has led every epoch since.
//   - A repair can name garbage again, so it ends all proofs about its shard ([Collector.Suspend]).
//   - The newest two manifests stay. An older one stays until the objects it retired are gone,
//     and while a restore may set groups back to its state ([Options.KeepStates]).
//
// # Locks
//
// The queue's lock is a leaf: [Collector.EpochOpened] and [Collector.Scan] may be called under a
// shard's lock, and no method of [Host] or [Shard] is called while it is held.
package gc
