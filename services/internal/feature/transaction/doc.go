// Package transaction is the coordinator of transactions. It decides whether each commits, and tells the shards
// that take part. Package participant has their side.
//
//	open --commit--> committing --every shard has the end marker--> committed
//	  +--abort, timeout, new producer--> aborting -------"--------> aborted
//
// # Parts
//
//   - machine is a state machine without I/O, clock or goroutine, for the ids of one partition.
//   - partition drives it over one shard of an internal stream. A namespace lives in one partition. Requests
//     run in rounds, which share one append, and are answered when that is durable. A round without a change
//     confirms the log's end instead. As for groups, the expected offset fences earlier coordinators, a record
//     holds the whole state of an id as JSON, and a long log is rewritten and trimmed.
//   - A finisher delivers the end marker of one transaction, for as long as that takes.
//
// # Invariants
//
//   - A shard gets a begin marker only after it is stored as a participant, and an end marker only after the
//     decision is stored. The producer hears of the decision, and may begin again, only when all have it.
//   - A new producer for an id, a timeout and, if the client asks for it, every end raise the epoch. A producer
//     from an earlier lineage of the log is fenced, and its id is never given out again.
//   - Only an id without an unfinished transaction is forgotten. Its producer may take it again, under a new producer id.
//     The oldest ids make room for new ones, and for the groups of their namespace.
//   - A shard asks about a transaction that stays open. One that the coordinator does not know is aborted.
//   - With [Transaction.Archive], the participants, the decision and the end markers are archived in that order.
//   - A snapshot's cut is a value of the clock. Later commits reach no shard before all earlier ones have reached
//     theirs, and make each shard end an archive mark just before them.
//
// The package has no lock. The goroutine of a partition owns its machine, and [Coordinator.Run] owns all goroutines.
package transaction
