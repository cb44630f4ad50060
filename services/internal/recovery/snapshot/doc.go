// Package snapshot takes and deletes snapshots, and copies streams out of them.
//
// A snapshot is an export of the catalog at one revision, in which every shard hibernates on a
// manifest that its leader has captured. It copies no records. The snapshot pins those manifests,
// and with them every object that they name. A manifest may be derived from a slice; the compactor
// then keeps that slice's state and the records before it ([Service.StreamPins]). Its row in the catalog goes through these states:
//
//	taking   Nothing is deleted from the bucket. The settings are written, then the streams in
//	         batches, and the descriptor last. A snapshot exists once it has a descriptor. The parts
//	         are read back and decoded before the descriptor is written, which is then read back too.
//	kept     The manifests are pinned.
//	leaving  The descriptor is removed, so that the snapshot can no longer be restored.
//	gone     The pins have ended. The snapshot's objects and then its row are removed.
//
// Every shard is captured twice. Positions and queues are those of the first pass,
// and records those of the second, so no consumer is ahead of what it had written before it committed.
// The snapshot fails if only the second pass reaches a shard whose positions have moved.
//
// Between the passes, each coordinator of transactions fixes a cut. A shard is captured before its first commit
// after that, and a restore aborts what is open then. Positions that transactions have committed are those of the
// second pass. If any captured state has a later commit, the snapshot is marked as not atomic. So it is if a state
// cannot be read. Without the state of the first pass, a shard keeps the positions of the second.
//
// If the broker that takes a snapshot stops, the next [Service.Clean] on any broker moves the
// snapshot from taking to leaving. The catalog keeps the reason of a failure until a later snapshot is kept.
//
// # Locks
//
// The package sees the broker through [Host] and a replica through [Shard], and never takes a
// shard's lock. The cache of descriptors and the table of running undeletes each have a lock.
// Both are leaves, and neither is held during I/O. All goroutines that outlive a call belong to
// [Options.Group].
package snapshot
