// Package participant is the part that a shard plays in transactions: a pure fold of its log, which package
// replica keeps and readers consult. Package transaction has the coordinator.
//
//	begin entry -> the producer's batches, and position entries -> commit or abort entry
//
// These entries take no offset. A batch has no flag: it belongs to the transaction that its producer has
// open. The shard's leader gets a begin [Marker] from the coordinator, which later sends the end marker.
//
// # Invariants
//
//   - A transaction that has ended here never begins again, however late its begin marker comes. A repeated
//     end marker changes nothing.
//   - Below the stable offset, the outcome of every record is known.
//   - An aborted range is kept until its records are trimmed. Older ranges move in chunks to an internal
//     stream, where they are archived before the state names them.
//   - An end entry never makes the state larger than [State.Bytes] has allowed for.
//
// A [State] is never changed, so it can be shared. The package has no lock, clock or goroutine.
package participant
