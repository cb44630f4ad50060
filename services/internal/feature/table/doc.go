// Package table serves a compacted stream as a key-value table.
//
// The log is the only durable state. The leader of a shard keeps an index from each key to the
// offset of its newest record. It builds the index at the first use in a term, or in [Service.Maintain],
// and drops it when the term ends.
// The package sees a shard through [Shard], and replication knows nothing of tables.
//
// # Reads and writes
//
//	read:  confirm the term with a majority -> apply the log up to its end -> look up the key
//	write: apply the log up to its end -> decide all queued writes -> append them as one batch
//	       at the offset where the index ends -> answer
//
// The expected offset proves that the decisions saw the whole log. If a plain append came in
// between, the writes are decided again while the shard holds back other appends. A round that
// writes nothing confirms the term instead.
//
// A request reads the values that are neither cached nor in the log from their blocks in the bucket.
// It reads those blocks concurrently, and keeps only the values.
//
// # Records
//
// A put is a record with the key and the value, and a delete has a null value. A counter's record
// holds the new sum in decimal. Three headers are interpreted:
//
//	varve-ttl      the key's lifetime in milliseconds, counted from the record's append time
//	varve-request  the request that wrote the record, by which a retry is recognized (request.go)
//	varve-time     the time of the write in milliseconds since 1970, which replaces an append time
//	               that a wrong clock has left in the future
//
// A record is not part of the table if its key is empty, is longer than [MaxKey], or hashes to
// another shard.
//
// # Invariants
//
//   - The index holds only committed records.
//   - Lifetimes run on the monotonic clock. The wall clock only gives the age of a record when it
//     is applied, and only as far as the clock guard can prove it.
//   - An expired key is deleted in the log before it is reported absent, so it cannot return
//     under another leader's clock. While the clock is in doubt, such a key is only hidden.
//   - Apart from [Service.Maintain], a shard has a goroutine only while it has writes to do, and a timer only while it has a key
//     that expires.
//
// # Locks
//
// The order is leader.turn, leader.mu, and then cache.mu or pool.mu. Service.mu is held alone. Only
// turn is held during I/O.
package table
