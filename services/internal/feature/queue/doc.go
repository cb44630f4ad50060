// Package queue hands the records of a stream to any number of workers, one record at a time.
//
// A queue is a group in queue mode. The leader of each shard runs a [machine] for it, a state
// machine without I/O or clocks that a [lane] drives. A [Service] owns the lanes of one broker.
// It also implements the operations on a whole queue, as a [Call] to the leader of each shard.
//
// # The parts of a machine
//
// The machine owns the slots of the unfinished records, the cursor and the log entries. Four types hold
// the rules, each with its own state and invariants:
//
//   - [leaseSet] grants, extends and ends leases, and checks receipts.
//   - [keyOrder] decides which record holds a key, and which ones wait for it.
//   - [delaySet] decides when a retried, postponed or scheduled record is due.
//   - [outage] notices that all jobs fail, spaces the probes, and parks retries.
//
// They refer neither to the machine nor to each other. The machine passes them a [slot], or the [slotTable]
// to look one up, and acts on the result. Other code may read their fields, but changes them only through
// their methods. When a slot stops waiting in one of them, [machine.place] chooses its next state.
//
// # The states of a record
//
//	available --lease--> leased --ack--> storing --> done
//	    ^                  |
//	    |                  +--nack, expiry, reject--> storing --+--> delayed --> available
//	    +-----release------+                                    +--> dying --letter stored--> storing --> done
//
// Done records and failed attempts are entries in the shard's log (see [replica.Queue]). A record
// stays in the state storing until its entry is committed, and the worker is answered only then.
// Everything that arrives while one entry is being committed goes into the next one.
//
// A lane belongs to one [Term] and ends with it. The leases of a receive go into the next entry too, as
// ranges, and the worker gets them when that is committed. The next lane thus knows exactly which records are
// held, and by which receipts. Extensions are not stored, so it starts each lease again. A restore and a reset
// end all leases.
//
// In a crowded shard, leases are only in memory. The lane then confirms
// its term before it returns them: a deposed leader must not deliver a record that its successor has finished.
//
// A record that is due for a retry may be parked; see [outage].
//
// # Order by key
//
// In an ordered queue, a record is blocked while another unfinished one has its key; see [keyOrder]. The key
// passes on when the entry that finishes that record is committed. Records join their keys in the order of
// their append times, or of their due times if those are later. Nothing of this is stored: a new machine reads
// the leased records and then the other unfinished ones, and so finds the same.
//
// After a stream has gained shards, a key may have older records in another one; see [precondition].
//
// Redriven records are in another shard. A record is withheld while that other shard has its key; see [locker].
//
// # Delayed records
//
// The state of a queue is too small to list a million records. When the cursor meets a delayed one, it
// marks it done and counts it in a span of offsets. Such records are released strictly in the order of
// their due times, and an entry then removes the mark. The place of the last released record therefore
// tells which records of a span still wait (see [entry.Schedule]), and the position stays below all spans.
//
// The due times are only in the records. A [delaySet] keeps the earliest of each span in memory, and the
// lane scans a span again shortly before one that it lacks is due. No later record is released meanwhile.
// A scan leaves out the cancelled records, which the state lists until their time has passed.
//
// # Dead letters
//
// Each queue has an internal stream, [meta.DeadLetterStream], with two shards. Shard 0 holds the
// dead letters, and its queue state says which of them were redriven or discarded. Shard 1 holds
// the redriven records, and workers receive from it as from a shard of the source. A record always
// is appended to its next place, and archived there, before it is marked done in the previous one.
// Finished redriven records stay while a restore may have to repeat them; see [trimmer].
// A lane confirms its term before it appends letters, and first looks for those that may exist; see [letterSearch].
//
// # Skipped records
//
// A record that the queue's [Filter] does not select is marked done in place of being leased. So is the copy of a purged
// or an undeleted source in a [Feed]. The dead letters of a purged source are hidden, until [Service.EraseLetters] runs.
//
// # Idle queues
//
// A lane exists only while it has callers, leases or work, and for a few seconds afterwards. It
// keeps its shard from hibernating.
//
// # Locks
//
// The order is lane.turn, Service.mu, lane.mu, and then the shard's lock inside [Shard.State].
// Only lane.turn is held during I/O. The locks of pollers and backlogs are never held together with another.
package queue
