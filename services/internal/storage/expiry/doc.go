// Package expiry deletes the streams whose TTL or time of expiry has passed.
//
// The catalog has one deadline for each such stream, and an index of them by time. Nothing here
// wakes a shard, so a stream expires while it hibernates.
//
//   - A request calls [Service.Use] or [Service.Check]. Either deletes a stream that is past its
//     deadline, so no request sees an expired stream.
//   - Use keeps the deadline of a TTL at least the TTL ahead. It adds a margin when it writes, so
//     most uses need no I/O.
//   - [Service.Run] deletes the streams that no request asks for. It reads only the front of the
//     index, and is idle while that is empty.
//
// # Invariants
//
//   - A deadline only moves forward, so a cached one is a lower bound.
//   - The delete compares the incarnation and the deadline. A renewal on any broker either prevents
//     it or learns of it.
//   - An append is accepted only while the recorded deadline is at least the TTL ahead; see
//     [Service.CheckAppend]. A read is served also if its use cannot be recorded.
//   - A stream is deleted only if [Options.Holder] has answered, after the deadline, that no queue or feed needs it.
//   - A stream is deleted only by a verified clock. A TTL must have ended by the slowest broker's clock too.
//   - After a broker has started, or seen an outage of the catalog or a step of its clock, it ends no TTL until
//     the brokers have had time to record their uses.
//
// # Locks
//
// A stream's turn is held during catalog calls. The cache, the hold and the missed uses each have
// a mutex, which may be taken under it. The clock is read under that of the hold.
package expiry
