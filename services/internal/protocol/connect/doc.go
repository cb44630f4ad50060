// Package connect serves the operations of package api as the protobuf package varve.v1: Connect,
// gRPC, gRPC-Web, JSON and links on one port, with reflection, health checks and metrics.
//
// A handler decodes a message, calls one operation with the request's principal, and encodes the
// result. It makes no decision about access, streams or shards. error.go maps each class of
// failure to a Connect code and a typed detail. [Peers] translates in the other direction, for
// the requests that api sends to other brokers.
//
// # The path of a request
//
//	bytes -> authenticate: refuses an invalid credential, and ends the request with it (authenticate.go)
//	      -> router: refuses requests for another cluster, relays those for another broker (relay.go)
//	      -> guard: checks protocol, encoding and timeout, and reads the principal (guard.go)
//	      -> body: limits size, arrival time and the memory of all requests (body.go)
//	      -> codec: checks the limits of package parse, and marks a message that does not decode (codec.go)
//	      -> watcher: records metrics and adds the detail to errors (watch.go)
//	      -> handler -> api
//
// A link (link.go) is an upgraded connection that carries many append sessions. Long reads of
// archived records can fetch blocks of segments with plain GET requests (segment.go).
//
// Other brokers forward their most frequent calls over a link of package peer. forward_kinds.go lists
// them, forward_link.go sends them, and forward_serve.go takes each through the same steps as its Connect call.
//
// # Memory
//
// A request body is limited while it is read, alone and together with all other arriving
// requests. An append session reads no further while recordapi.MaxInFlight batches are unanswered. A
// read session holds one page, and a client that does not accept a response within the write
// timeout is disconnected. The package keeps no state for a stream.
//
// # Locks
//
// The order is recordapi.AppendSession, channel, link. All handlers are safe for concurrent use.
package connect
