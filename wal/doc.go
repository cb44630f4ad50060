// Package wal is one broker's durable memory: the shared write-ahead log of all its
// shards, and what says which copy of the data the directory holds. Ten thousand
// shards cost one fsync.
//
// It owns
//
//	<data>/storage-id, run-state, superblock.a and .b   identity: identity.go and its neighbours
//	<data>/checkpoints/                                 every shard's state: checkpoint.go
//	<data>/wal/                                         log files: the rest
//	<data>/ballast                                      room for two checkpoints on a full disk
//	<data>/lock                                         held while a log is open
//
// It knows entries, LSNs and shard numbers, and nothing of replicas, producers or
// leaders: state blobs and base data are opaque. Frames, group headers and file
// headers are drawn in package frame.
//
// # The way of a write
//
//	Append --> queue --> writer: lay out groups --> WriteAt --> fsync --> index --> Done
//	              all shards          one goroutine            one for all
//
// A batch is what was queued while the one before it was synced; within it each
// shard's frames lie next to each other, so an extent (a run of frames) is short to
// describe. The index learns of frames when they are acknowledged, in log order,
// through [index.apply], which the replay uses too: one fold, live and replayed.
//
// # The end of the log
//
// A group header names where the log ended before it and what was on disk when it
// was written. 20 ms after the last sync a bare header vouches for the last group;
// a clean stop records the end. At a start, the first place that doesn't verify is
//
//	      before a position that something vouches for?
//	yes: rot. Refuse, and say where.   no: a torn tail. Cut it: zero the rest of
//	                                   the file and sync, then never look at it again.
//
// For a [DamageReplayer], corruption in an entry or a group header does not refuse the
// start: the first is reported for its shard, and the second affects no record. [Salvage]
// cuts a log with other corruption, at the price of the storage id.
//
// What lies between the proven position and the end is rewritten and synced first,
// since after a failed sync the page cache shows what the disk doesn't have.
//
// # The life of a log file
//
//	      zeroes, fsync            salt, position,           named by the last
//	      and its name             fsync                     group before it
//	made ---------------> free ---------------> next ---------------------> current
//	                       ^                                                   | full
//	                       |   checkpoint references nothing in it,            v
//	                       +-- superblock durable, replay starts after it -- in use
//
// # Invariants
//
//   - A position is a byte count that is never reset or used twice; so is a shard number.
//   - Nothing is acknowledged that is not on disk (in commit mode, or with Sync), and nothing
//     is ever acknowledged after a write or sync failed.
//   - Room is promised only out of files that exist and are written: a full disk is
//     met in Reserve, never by the writer.
//   - The order is checkpoint, superblock, recycling; a failing step withholds the rest.
//   - Entries are found through extents and replay, never by scanning older files.
//   - A copied entry counts only if the index still maps its LSN to where it was copied from.
//
// # Design choices
//
//   - The next write group is prepared while the previous one is synced. It may be written early, but it is
//     acknowledged only after its own sync. Entries become readable when they are acknowledged.
//   - Payloads of 16 KiB and more are not copied. Their memory belongs to the log until the write is complete.
//   - The index is sparse. An extent covers up to 128 KiB of adjacent entries of one shard and takes 48 bytes of
//     memory. A lookup scans one extent.
//   - Small entries are also kept in a cache, in blocks of one shard each (cache.go). It holds only entries of the
//     index. Verification and copying read the files.
//   - Two files are held in reserve, one for commands and one for copying entries that are still needed out of an
//     old file. A checkpoint starts no copy that it lacks the space to finish.
//   - A file is 1/16 of the budget by default, and at most 64 MiB. It is raised to a little over 8 MiB if six such
//     files fit in the budget. An entry never spans files, so a small budget limits the size of an entry. A larger
//     entry is refused at once, because waiting could not help.
//   - A file is reused only after a checkpoint that does not refer to it is durable. The broker takes checkpoints
//     periodically and when space is short. A checkpoint that omits a shard fails, so state cannot be lost by an
//     oversight.
//   - A busy log does not copy what archiving is about to free. Nothing is copied out of a file that holds entries
//     of a shard with 16 MiB or more in the log. The copy is made after all once the file is a minute old, three
//     quarters of the log are used, or space runs out.
//   - Erasure works in place. It overwrites everything outside the checkpoint's extents with zeroes. It needs no
//     free space, and it also covers corrupt entries and data from a file's earlier uses. After a delete it skips
//     what was written later than the shard's last frame, and syncs each file, so that those writes have replaced
//     the old bytes on the disk too.
//   - After an incomplete write is cut off, the rest of the file is zeroed, so that a later start cannot find the
//     removed data. A later file that is not part of the chain loses its header.
//   - A start repeats the writes that an interrupted start may have left only in the page cache: those zeroes,
//     erased headers and directory entries. It then confirms the last write group with an empty one.
//   - Bytes are checksummed as few times as possible. The checksum of a log entry is derived from the batch's own,
//     which was verified on arrival (meta/crc). Recovery verifies each frame once, and does not verify the entry
//     inside it again.
//   - Log files are prepared ahead, in small steps, and reused. Writing into existing blocks is cheaper than
//     extending a file. Preparing files and uploading segments go only as fast as the log needs, because a burst of
//     either delays appends.
//
// # Concurrency
//
// All methods of [Log] may be called from anywhere, at once. Three goroutines, the
// writer, its assistant and the preparer of files, live from Open to Close. One mutex
// guards the index, the queue and the count of room; no disk is touched under it. Order
// between appends to one shard is the caller's: it appends under its own lock.
//
// Applications do not need this package; they use package sdk.
package wal
