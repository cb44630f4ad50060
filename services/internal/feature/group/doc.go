// Package group is the coordinator of consumer groups. It decides which member of a group owns
// which shard. Positions are not kept here: they are in the log of the shard that they belong to.
//
// # Parts
//
//   - machine is a state machine without I/O, clock or goroutine. It turns a request into the next
//     version of a [Group], and applies versions that are durable.
//   - partition drives one machine over one shard of a [Log], which is an internal stream of
//     [Partitions] shards. A group lives in the partition that [Name.Partition] gives, and the
//     broker that leads that shard is its coordinator.
//   - [Coordinator] has the operations, and holds the partitions of one broker.
//
// # The log
//
// A record holds one whole group as JSON, or its deletion, or nothing. The generation of a group
// is the offset of the record that last changed it, plus one. A partition whose log has grown to
// several times the size of its groups appends all of them again and trims the records before.
// [Coordinator.Sweep] does that for small logs too, and deletes the groups that hold nothing.
//
// Every append names the offset that it expects. A broker that loads groups with members first
// appends an empty record, which makes the appends of all earlier coordinators fail, and which
// they notice at their next request. The next offset therefore identifies the coordinator.
//
// # Moving a shard
//
//	free --grant--> owned --revoke--> revoked --release--> free
//	                  |                  |
//	                  +------------------+--the owner leaves or expires--> free
//
// Each grant has a generation of its own, which stays the same while other shards move.
//
// # Invariants of the native protocol
//
//   - A shard has at most one owner. A member may process its shards until one session timeout
//     after it sent its last successful heartbeat, and is never expired earlier: a heartbeat is
//     answered only after the log has confirmed the coordinator, and a new coordinator starts
//     every session again.
//   - A change is durable before it is applied, so no member learns of one that a failover could
//     undo. Heartbeats are not stored.
//   - The stamp of a commit is the log's lineage and the generation of the grant. Neither goes
//     back, even if the group is deleted or the cluster is restored.
//   - A subscription is to one incarnation of a stream, and ends with it. Members of an earlier
//     lineage of the log are dropped. After an abandon, their shards stay without a new owner for
//     the longest of their session timeouts.
//
// # The classic protocol
//
// A group records the protocol of its members, and an empty group may change it. In the classic
// protocol, which Kafka clients use, the members join in rounds and one of them assigns the work.
// Their payloads are opaque.
//
//	empty --join--> joining --all have joined--> syncing --the leader assigns--> stable
//	                   ^                            |                              |
//	                   +----------------------------+--a member joins, leaves or expires
//
// The end of a round, an assignment and the removal or replacement of a member are stored before
// they are answered. The requests that a round collects are not, so a round costs two records
// whatever the number of members. After a failover the waiting members send them again.
//
// The coordinator does not know who owns a shard, so any member of the current generation may
// commit to any. Each commit gets a [Ticket] of the log's lineage, its next offset and a counter. A
// coordinator appends a record before its first ticket, so tickets only grow, and they can be
// compared with the stamps of the native protocol. Members of an earlier lineage are dropped
// without a wait.
//
// # The incremental protocol
//
// Kafka clients with group.protocol=consumer use the slots and timers of the native protocol, and the
// tickets of the classic one. They do not release single grants, but list the shards that they own.
// So a slot also stores what its owner was told:
//
//   - A grant is told in a new epoch of the member, and only while it has nothing to release. Until
//     then the shard can go to another member at once.
//   - A revocation is also told in a new epoch, and can be withdrawn until then.
//   - Only a request in the member's current epoch releases shards. Any other, even a join, may be a
//     delayed copy from before the member took them.
//
// The first incremental member converts a stable classic group. The classic members then have slots too, and
// their generation is their epoch. Their first heartbeat after the last incremental member has gone converts the group back.
//
// # Limits
//
// Streams that grow or begin to match a pattern never end a native or incremental member. What the group
// has no space for stays unassigned, and is logged and counted.
//
// # Locks
//
// Each partition has one lock, which is held while a change is appended. No other lock of this
// package exists. The only goroutines are those of [Coordinator.Run], which do nothing while
// there are no members.
package group
