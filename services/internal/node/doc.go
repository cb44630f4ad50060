// Package node builds and runs one server from its configuration.
//
// A [Node] is the server without its ports: catalog, bucket, log, broker and controller. [Serve]
// puts a Node behind the listeners and the protocols, and is what the varve binary and package
// nodetest run. Its catalog, bucket, file system, clock and network can be replaced through [Options].
//
// A start takes the addresses first, so that health checks can say what it is waiting for. A
// graceful stop goes in this order: leadership moves to other brokers, requests in progress
// finish, background tasks end, the log is closed, and then the bucket and the catalog are closed.
//
// All goroutines belong to [Node.Group]. The package has no locks.
package node
