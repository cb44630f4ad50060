// Package compaction removes the archived records of a shard that a newer record of the same key
// has replaced. Package archive decides when it runs, and appends its marks to the shard's log.
//
// A [Plan] says when a shard is due. A [Job] then makes one or more passes:
//
//	collect  the newest offset of each key among the new records, until the memory is used up
//	survey   each segment up to there: how much of it survives, and a digest of that
//	rewrite  neighbours as one segment, which is read back and compared with the digests
//	commit   a mark for each new segment, and then one that moves the clean offset
//
// If compaction was turned on later, records may be in packs. The first job then only copies them into segments.
// In a feed, [Job.Erase] uses the same steps to remove the copies from purged streams, and nothing else.
// A repair that puts inputs back uses a [Deleter] to apply the null values that were removed since.
//
// # Invariants
//
//   - Below [entry.Compaction.Clean] every key has at most one record that is not aborted.
//   - An aborted record replaces no other, and is removed. A plan ends below the first open record.
//   - A record with a key is removed only in favour of a later one that is archived and older than the lag.
//     Every mark therefore leaves the newest record of each key, and a pass may stop after any.
//   - A null value is removed only below the clean offset, and only when the delete retention has
//     passed since the marks that removed its older values were confirmed.
//   - Surviving records keep offset, append time, create time and headers. They are stored as
//     batches without gaps.
//
// Every step reads ahead across segments. Several outputs are rewritten at once, and committed in order.
// The package has no lock, and its goroutines end before [Job.Run] returns.
package compaction
