// Package groupapi has the operations on consumer groups: positions without members, Varve's own protocol, and
// Kafka's classic and incremental protocols. Package [group] has the coordinator, and package [api] describes the
// steps that each operation takes.
//
// # Locks
//
// The list of commits in flight has a mutex, which is held for no other call.
package groupapi
