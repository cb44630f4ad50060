// Package repack indexes, rewrites and deletes the packs in which small shards are archived.
// Package plan decides what is needed and what to rewrite; this package does the I/O. It has
// nothing to do with package compaction, which removes replaced records from keyed streams.
//
// Every broker has a [Compactor], and the controller's runs the rounds. Safety does not depend on
// that choice: of two rounds that begin with the same root, the catalog commits one.
//
// # A round
//
//  1. Read the catalog's root, cuts and snapshots. Publish that root if its copy is missing. Stop
//     with an alarm if the bucket has a later root.
//  2. List all packs. Read the index, and the directories of the packs that it lacks. Store the
//     catalog's cuts in a pack.
//  3. Rewrite the packs that the plan proposes.
//  4. Upload the changed parts and a draft of the next root, and commit the draft in the catalog.
//  5. Publish the root.
//  6. After the grace, read the root, its new parts and packs, and the segments that replace slices.
//     Delete the earlier drafts, the earlier roots, and then what the root lists.
//
// A round can end after any request. The next one finds its packs and treats them as duplicates.
// A round without work writes nothing, and until something changes it only lists the packs and
// asks for the root. The packs and shards of one step are read and written concurrently, and the
// next step begins when all are done.
//
// # Memory
//
// A round has one window of the index in memory: a range of shards within one part. It passes over
// all windows once, and keeps sums for each pack and a few bytes for each pinned or deleted shard.
// It loads a window again only to rewrite its slices, to judge the copies, and to write its part or
// follow its purges. The new slices of a round and the slices of a batch of rewrites are limited.
// The repair of a part, a root or a rewritten pack holds all directories that it reads.
//
// # Damage
//
//	a slice            The other slices are copied out. The pack stays until a repair has replaced the
//	                   slice or given it up, and no snapshot needs it.
//	a directory        The slices' own headers replace it. If they are incomplete too, the pack stays
//	                   until an operator gives it up.
//	a rewritten pack   While the packs that it replaces exist, its slices are copied from them again.
//	a refused pack     It is left out and tried again in the next round.
//	an index part      It is rebuilt from the directories.
//	a published root   It is replaced by its draft, or else rebuilt from the directories of all packs.
//
// A broker that meets such damage writes a note to the catalog and requests a round.
//
// # Purges
//
// A shard counts as deleted once the catalog has its tombstone and the bucket is known to have that
// too. The catalog's notes only say which purges override snapshots and since when they wait. A
// deleted shard that has slices but no note gets a new note. One whose tombstone has been folded
// gets that back when its pack is found, or at the latest in the daily audit.
//
// # Locks
//
// One round or one pass of deletes runs at a time, and holds the turn during its I/O. The lock of
// the alarms is a leaf. [Compactor.Uploaded], [Compactor.Backlogged] and [Compactor.Problems] do
// not block.
package repack
