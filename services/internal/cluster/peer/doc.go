// Package peer carries messages between brokers: two lanes a pair, over which
// everything goes that their copies of shards have to say to each other.
//
//	broker a                                             broker b
//	Send(b, message) -> lane control --+            +--> Handler.Receive
//	                    lane bulk -----+- a link     +
//	Handler.Receive <------------------+  for each   +-- Send(a, message)
//
// Where a link (package sdk/link) is refused, a lane is the Connect call Exchange.
//
// A connection begins with a handshake in which both say who they are; what is
// heard on it belongs to that storage id and that boot. Messages without entries
// have a lane of their own, so that a fence never waits behind bulk. A lane keeps
// the order of messages. Any message may be lost, since a connection may break or a
// lane be full: whoever sends it sends it again.
//
// The handshake also names the versions of the [Protocol] that each broker speaks, and refuses the
// connection with a reason if they have none in common. Each message has a [Kind] and a version.
//
// The [Dialer] opens every connection to another broker: for the lanes, and for forwarded and
// relayed requests, health reports, surveys, moves, captures and probes. A caller names the broker
// and the [Use]. The dialer chooses the address, the network and the time-outs. With certificates
// it uses mutual TLS and checks that the named broker answers; [Admit] checks the names of callers.
// The catalog's connections use [Dialer.DialCatalog] then; in plaintext etcd opens them itself.
//
// # Links for calls
//
// A broker forwards its most frequent calls over a [CallLink], on which many share one write and one read.
// [ServeCalls] is the other end, and call_frame.go has the frames. Such a link is a connection of its own, so
// it never delays replication. The calls run at the same time and in no order, like those of HTTP/2.
//
// The link only saves work. It declines a call while it is not open, if the request is large, or if the other
// broker cannot begin the call at once. The caller then makes the Connect call. A call that was sent and not
// declined is never sent again, because it may have run.
package peer
