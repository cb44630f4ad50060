// Package feed copies the records of many streams, the sources, into one stream, the feed.
//
// # The protocol
//
// The leader of a source shard reads its committed records and sends their copies, as a [Part], to the leader of
// one shard of the feed. A [route] puts the parts of all sources that a broker leads into common messages. The
// receiving [sink] has an [index] with the next offset of each recently active source, and refuses a part that
// begins before that. The index is only in memory. A new leader rebuilds it from the feed's newest records.
//
// A source keeps a [Position] in its own log, and changes it in a state machine without I/O, [progress]:
//
//	closed --new records: store a floor--> open --copy--> open --the copies are archived: store them as done--> open or closed
//
// The floor is an offset of the feed that precedes every copy which the position does not cover. Each part
// carries one, and so tells the sink how far back its index must reach, however late the part arrives.
//
// # Invariants
//
//   - F1: Nothing is sent until an open position is committed. A position is closed only if it covers all that
//     any leader can have sent. A part is judged only if the index has its source, or reaches back to its floor.
//   - F2: The broker calls this package under a shard's lock only to note work, which never waits for I/O. A
//     position keeps nothing in the log, and a source that cannot catch up still hibernates.
//   - F3: A source with a closed position at its tail has no memory here and no row in the catalog. Any other
//     hibernates only together with a [catalog.FeedBacklog], by which it is woken. The feeds are read for that
//     after its last append.
//   - F4: The sink counts the offsets that left a source uncopied, before it accepts their part. Every replica
//     reports a deleted source, and the index makes that count once.
//   - F5: A position covers only archived copies, and records where they end. If a later lineage of the feed
//     lacks them all the same, the source begins again. A restore has all sources examined.
//   - F6: A source in a new lineage skips the records that its earlier lineages have copied, but only those that
//     the lineages are proven to share; see [inquiry].
//   - F7: A source's records from before it began to match are not copied, also if it has matched earlier.
//     Their append times tell them apart, because a leader gives no later record an earlier one; see [Service.Began].
//   - F8: No reader gets a copy from a stream in [Purges], and a sink appends none.
//
// # Locks
//
// The order is sink.turn, a shard's lock, and then route.mu. Only sink.turn and Service.turn are held during I/O.
package feed
