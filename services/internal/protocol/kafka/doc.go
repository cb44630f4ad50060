// Package kafka serves the Kafka protocol on the streams of a broker.
//
// It only translates: it decodes a request, calls package api and encodes the result. A topic is a
// stream, a partition is a shard, and offsets are the same through every protocol.
//
// # A connection
//
// A connection has two goroutines. The reader decodes requests, and the responder writes responses
// in the order of the requests. A request runs alone, after all earlier ones are answered. Produce
// is the exception: the reader submits its batches and goes on to the next request, and the
// responder waits for the outcome.
//
// A request that is malformed, too large or of an unknown version closes its connection. So does a panic
// in a handler, the end of the connection's credential, and the loss of the broker's registration.
//
// # Locks
//
// The order is call.mu, then the lock of the memory pool. Server.mu is taken under neither.
// The lock of a connection's lanes is taken under the locks of shards, and no other is taken under it.
package kafka
