// Package membership keeps a broker registered in the catalog and tracks the other brokers.
//
// A [Registry] has three jobs:
//
//   - It registers the broker under a lease and renews the lease (lease.go).
//   - It keeps the list of registered brokers (registry.go).
//   - It notices registered brokers that this broker cannot reach (reach.go).
//
// It knows nothing about shards. It reports events to a [Host], which decides what they mean
// for the shards. Safety does not depend on these events, because epochs fence a former leader.
// They only shorten the time for which clients wait.
//
// # Locks
//
// The only lock guards the list of brokers. It is a leaf, so the list may be read while a shard's
// lock is held. It is never held during a call to the host or the catalog.
package membership
