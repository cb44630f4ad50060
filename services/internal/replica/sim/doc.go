// Package sim drives the replica core through whole lives of a small cluster. A seed
// decides everything: the same seed gives the same run, event by event.
//
//	controllers --grant--> catalog --row, tombstone--> host: process, core, disk
//	  old reads            late transactions             |  ^
//	clients ------------------propose, retry-----------> |  |
//	                                                  network: late, lost, twice, out of order, cut
//
// A host is a machine with a broker on it, which does what a broker must: it begins
// a copy only for a row that names it, rewrites and syncs after a start what nothing
// vouches for, takes a new storage id when its directory may have lost something, and
// attaches entries to messages. Its disk loses an unsynced suffix, tears a write, fails
// a sync, is full, wiped, or replaced by an older copy of itself. Hosts answer from the
// platter (commit mode) or from the page cache (periodic mode).
//
// # What a run checks
//
// After each step, against the truth (what was committed first at each LSN):
//
//   - one entry at each LSN, offsets without a gap, append times that never go back
//   - one boot of one broker leads an epoch
//   - a commit comes from a leader, through an entry of its own epoch, which a majority
//     of the members holds durably
//   - no committed entry is truncated
//   - a batch is stored once, in its producer's order, in the creation it was sent to
//   - an answer is true when it leaves: an acknowledged batch is committed at that
//     offset; a refused one never is; the end that a client is told is no older than
//     what anybody had been told before it asked
//   - a follower that would serve reads is trusted, and its records end at a committed entry
//   - only what is committed is archived, and a mark carries the fold to its end
//
// Then the faults stop, and each of these must happen within a bounded time:
//
//   - while some hosts stay down, a healthy majority of the members commits new batches
//   - with all hosts up, every member holds the leader's log and every producer is answered
//
// From then on an epoch is granted only where a broker would grant one.
//
// At the end the shard is closed for good while clients write and its leader crashes. No batch is
// committed after the close, and no batch is refused for a close that is not committed.
//
// No run lets so many hosts lose their disks that no majority of whole members is
// left: what a quorum acknowledged survives any single fault, not every one.
package sim
