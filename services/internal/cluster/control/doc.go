// Package control decides who holds and who leads each shard.
//
// [Place] and [Successor] are pure: a shard's row and the registered brokers go in,
// a choice comes out. They need no counts of who has how much: a hash over the
// shard's identity and the broker's name spreads shards evenly, and gives the same
// answer on every broker. The shards of one stream are placed round-robin; see [PlaceAmong].
//
// A [Controller] runs on every broker; the one that is elected acts.
//
//	            elected                          registrations change
//	campaign -----------> reign: watch the election     |
//	    ^                   |    leaders round <--------+   grants the next epoch
//	    +-------------------+    members round <--------+   asks the leader to change members
//	      deposed, or no catalog
//
// Whose registration changed decides whose shards are gone through, found in the
// catalog's index by broker, a page at a time. While nothing changes nothing is read, and
// neither are the rows if the catalog's census shows that none of them needs a change.
//
//	a broker is                       what it leads            what it holds
//	back under the same storage id    stays: it asks itself    stays
//	gone                              goes to other members    moves after ReplaceAfter
//	back under another storage id     goes to other members    it joins anew, at once
//	draining                          goes to other members    moves after DrainAfter
//	demoted, see [Ranking]            goes to fitter members   stays
//
// After the brokers have changed, the balancer evens out replicas and leaders at a bounded
// rate. The pure function planMoves decides which ones move. It also spreads the busy shards
// when the brokers' traffic stays uneven.
//
// # Rules that hold
//
//   - Who counts in a shard is its row's members with the storage ids that stand
//     there, never who is registered. Grants copy them verbatim; only the shard's
//     leader changes them.
//   - No shard is shrunk below [Options.MinCopies] members. A drain waits instead.
//   - Every transaction compares the election, the row that was read, and the
//     registration of the boot that is to lead.
//   - An unknown outcome is settled before the shard is looked at again.
//   - A choice is only a proposal: what the log is, the fence decides. Whatever a
//     controller gets wrong costs an election, never a record.
package control
