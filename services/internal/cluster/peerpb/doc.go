// Package peerpb has the protobuf definitions of the services that brokers call on each other,
// and their generated messages, clients and handlers. Applications cannot import it, and no SDK ships it.
//
// The protobuf package is varve.v1, as for the public API, because it is part of the path of every call.
// Brokers of two consecutive releases share a cluster, so a path or a field that the previous
// release uses must not change. Run sdk/proto/generate.sh after a change of a .proto file.
package peerpb
