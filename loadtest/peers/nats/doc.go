// Package nats runs NATS JetStream and drives it with its makers' libraries, nats.go and
// orbit.go. A stream is a file-backed JetStream stream with one subject and a replica on
// each node. Producers and readers talk to the stream's leader, which saves them a hop.
//
// The server and the `nats` tool are built with `go install`, at pinned versions, into the
// user's cache directory.
//
// Applications do not need this package; they use package sdk.
package nats
