// Package load measures how many bytes are written to each shard, so that the controller can
// spread the busy ones.
//
// Every replica measures its shard. The history therefore outlasts a change of the leader or of
// the controller, and the restart of a broker. Nothing is stored, and an idle shard has no entry.
//
// A [Meter] takes no other lock under its own, so it may be called under a shard's lock.
package load
