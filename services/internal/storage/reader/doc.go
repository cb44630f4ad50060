// Package reader reads the committed records of a shard, wherever they are stored.
//
// Every read passes through a [Cursor]. The cursor takes each page from the first of three
// sources that has the offset:
//
//	log      the broker's write-ahead log, read into pooled buffers; also archived batches that it has not overwritten
//	memory   batches that a majority has stored, but this broker's log has not yet
//	archive  segments in the bucket, read through the block cache with read-ahead
//
// Only the leader of a shard knows what is committed, so a cursor needs the leader's replica to
// read the log or the memory. The archive needs no leader. A cursor is therefore in one of two states:
//
//	detached --the archive ends, or the caller waits for new records--> attached
//
// A detached cursor reads the archive on any broker. It starts no election and wakes no
// hibernating shard. An attached cursor reads all three sources on the leader. If another
// broker leads the shard, attaching fails with an error that names that broker.
//
// [Service.OpenFollower] attaches a cursor to a follower instead, for a client in its zone. It reads up to the
// follower's commit mark, and compares that with the leader's at the start and in every [FollowerInterval].
// [Service.OpenCaughtUp] does so for a single read by any client, and leaves all waiting to the leader.
//
// A [Passive] is for clients that poll. It reads through an attached cursor while this broker leads
// the shard, and from the archive while the shard hibernates, which it never wakes. It separates the
// calls that may wait for the network from those that do not, and reports changes on a channel, so
// that one goroutine can follow many shards.
//
// A page from the log ends where an extent of the log's index does, so that the next one reads no byte
// again. A caller that uses only a part of a page leaves the rest to the next read with [Cursor.Unread].
//
// # Invariants
//
//   - A page holds only committed batches, in order. Its only gaps are aborted records, purged copies, and
//     records that compaction has removed. It ends before the first record of an open transaction.
//   - A page of a feed has no copy from a stream whose purge this broker knew of when the page was read. While
//     any purge is recorded, the blocks of a feed's segments are not given out. A broker whose registration may
//     have expired returns no page of a feed until it has read the purges again.
//   - A detached cursor may see an older state than the leader: it lacks the records that are not
//     archived yet, and it notices a delete up to five seconds late. It learns of a trim that is not
//     archived only through [Cursor.RaiseStart].
//   - An open cursor on a follower notices a trim at most one [FollowerInterval] late.
//   - A page stays valid until [Cursor.Release] is called.
//
// # Locks
//
// The package sees the broker through [Host] and a replica through [Shard], and never takes a
// shard's lock. Its own locks, those of the caches and of the watchers, are leaves. No goroutine
// that it starts outlives the call.
package reader
