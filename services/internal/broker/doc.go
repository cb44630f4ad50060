// Package broker holds the shard replicas of one broker. It opens them from the write-ahead log,
// routes requests to them, and lets them lead, append and replicate.
//
// # The path of an append
//
// Every batch enters through [Broker.Append], and append.go shows its steps in order:
//
//	checkBatchSize -> terms.await -> verifyTime
//	  -> tryAdmit or awaitAdmission: lead (one epoch per start), wal.Reserve and credit.Book
//	  -> proposeBatch: replica.Step assigns LSN, offset and time, and checks the conditions
//	  -> wal.Append (one sync for all shards), and messages to the followers
//	  -> replica.Step(written, acknowledged): a majority commits
//	  -> answer: the client is answered, and waiting readers wake up
//
// # Types
//
//   - [Broker] wires the parts together and has the exported operations. It has no lock.
//   - shard drives one replica state machine. It steps the machine under its lock and passes on
//     the writes, messages and answers under the same lock, which keeps them in order. A shard
//     has no goroutine and no file.
//   - shardTable finds shards by id, and refuses to create those of deleted streams.
//   - catalogWatch applies tombstones and assignments from the catalog.
//   - inbox receives messages from other brokers. outbox reads entries from the log for
//     followers that lag, and retransmits.
//   - placer chooses leaders and members, and hands leadership over.
//   - connections tells replicas of restarted brokers, and evictor hibernates shards early.
//   - memoryGuard delays and then refuses new streams, wake-ups and sessions when the heap is nearly full.
//   - busy lists the shards that have periodic work, so that idle shards cost no time.
//
// All other work is in the packages archive, reader, snapshot, gc, repair, upkeep, credit, clock,
// expiry, membership and streamcache. Each declares the interface through which it sees the broker, and
// an adapter here implements it. The group that is passed to [Open] owns every goroutine.
//
// # Lock order
//
// Only the methods of a shard take shard.mu. That includes its views archiveShard, gcShard,
// readerShard and repairShard, which embed it. Nothing blocks under shard.mu, and no goroutine
// holds the locks of two shards.
//
//   - Under shard.mu, these may be taken: busy.mu, the locks of the log, the network, the
//     archive's tracker and scheduler, the collector, the credit ledger, the repair runner, the
//     clock guard, the registry and the routes of feeds. None of them is held while shard.mu is taken.
//   - shardTable.mu is never held together with shard.mu. The archive's locks are taken under it
//     when a shard is added.
//   - inbox.mu is never held together with shard.mu or shardTable.mu.
//
// # Invariants
//
//   - Tombstones are applied, and the log is compared with the catalog, before any shard opens.
//   - A replica's data is removed only for a tombstone, at an operator's request, or when its row
//     names other members and its leader no longer relies on it. A shard that is missing from
//     the catalog and has no tombstone is kept and reported.
//   - An epoch is requested at a shard's first use after a start, never at the start.
//   - The log drops an entry only when a confirmed manifest covers it.
//   - All state of a stream is kept per incarnation.
//
// All exported methods are safe for concurrent use.
package broker
