// Package credit is the flow control between brokers. It keeps the log of a follower from
// filling up completely: a log that cannot take the entries before an archive mark can never be
// freed by that mark.
//
// A broker tells all others when less than a quarter of its log is free, and again when more is.
// A leader admits no batch while a quorum needs a broker that is full, and keeps no more bytes in
// flight than its share of that quarter. It sends nothing to a full broker that the quorum can do
// without, because other shards may need the space.
//
// A leader holds no reservation in its own log while it waits for other brokers, because they may
// be waiting for that log to take the entries of the shards that they lead.
//
// The lock of a [Ledger] may be taken under a shard's lock. Only [Host.Reaches] is called under it.
// A second lock orders the notices. The other methods of [Host] are called under that one.
package credit
