// Package recordapi has the operations on the records of a shard: appends, reads, trims and fences, as single calls
// and as sessions. Package [api] describes the steps that each of them takes.
//
// # Locks
//
// The lock of a [Fetcher] is held for a whole fetch, and is taken before any other.
//
// An [AppendSession] has a lock. The broker takes it while holding a shard's lock, so the broker is never called
// under it. The lock order is shard, session, then any lock of the session's [AppendSink].
package recordapi
