// Package archive decides when and what a broker uploads to the bucket. It also merges small
// segments, schedules compaction, applies retention, hibernates unused shards, detects lost objects and repairs
// the shards that have lost them.
//
// # Parts
//
// An [Archiver] serves one broker. It has a [Tracker] for each shard, which holds the
// shard's archiving state and which the shard notifies of appends, commits and its own end.
// The scheduler examines the trackers that have work and submits rounds to the upload pool.
// A shard has at most one round at a time:
//
//	seal a committed range -> upload its segment -> append an archive mark to the log
//	  -> write the manifest -> append a confirmation -> the log drops the range
//
// A small tail shares its object with those of other shards. Its round marks first, and the
// packer uploads the slices of all such rounds as one pack:
//
//	seal a committed range -> append a slice mark -> upload the pack
//	  -> append a confirmation -> the log drops the range
//
// Every step is derived from the log, so a round that stops at any point is continued by the
// next one, on this broker or on another. The [Gate] holds back appends to shards that cannot
// be archived. [Losses] records the shards whose objects are missing from the bucket.
//
// # Invariants
//
//   - A manifest is cached in the tracker before it is confirmed, so readers and garbage
//     collection find it before the log drops the entries that it covers. That of a slice mark
//     may be dropped afterwards, because it can be derived from the mark's entry.
//   - An archive mark is appended only in the epoch in which its segment was uploaded.
//   - A slice is uploaded only after its mark has committed, and marks are confirmed in order.
//   - Unconfirmed slice marks take a bounded share of the smallest log.
//   - A slice mark needs no request to the catalog, and none to the bucket unless the shard also
//     has a manifest object that is not cached.
//   - A trim is carried by a manifest object if it passes a segment, and by a slice if it passes a
//     record in a pack.
//   - After [Tracker.End] no round, merge or compaction starts, and those that run are cancelled.
//     [Archiver.Uploading] reports them until they have returned.
//   - A bucket that is slow for every request gets no more uploads at once than a prompt one.
//   - Periodic work is proportional to the number of active shards.
//
// # Locks
//
// The package sees a shard only through [Shard], whose methods return copies. The order is:
//
//	the shard's lock -> Tracker.mu -> the packer -> one of: the work list, the timers, the upload pool, the compaction queue
//
// All other locks are leaves. No method of [Shard] or [Host] is called with a lock of this
// package held, so the shard may call a tracker's notification methods under its own lock.
//
// A decision that needs both states reads the tracker first and the shard second. Outside a
// round, a tracker only gains reasons to archive, and each change of the tracker or the shard
// puts the tracker on the scheduler's list again. A decision on older state can therefore be
// late by one pass, but no wake-up is lost.
package archive
