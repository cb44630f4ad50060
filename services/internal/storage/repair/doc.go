// Package repair brings a shard back after a disk is damaged or lost. It has three parts:
//
//   - A [Runner] repairs a replica whose log has unreadable entries, while the broker runs.
//   - [Salvage] resets a log that cannot be opened, if other brokers can replace all of it.
//   - [CheckAbandon], [Furthest], [ChooseSource] and [SharedEnd] decide whether a shard may
//     continue without its members, and from which data.
//
// Data is given up only if a healthy majority holds it, or at an operator's request.
//
// The package sees a replica through [Shard] and never takes its lock. The runner's lock may be
// taken under a shard's lock and in the log's callbacks, and no other lock is taken under it.
package repair
