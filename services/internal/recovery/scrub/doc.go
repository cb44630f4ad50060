// Package scrub checks that the cluster can be restored from its bucket, and repairs the damage that costs nothing.
//
// Every broker turns the damage that its store meets into a note in the catalog. A note is only a suspicion:
// the component listed below checks the bucket, and then removes the note or marks it as lost.
//
//	a shard's manifest, segment or slice   its leader, or the controller; see package archive
//	a pack, an index part or a root        the compactor
//	a claim, a marker, a tombstone,        the controller, which derives them from the catalog
//	the journal, a snapshot's descriptor
//	a part of a snapshot                   it cannot be derived, so the snapshot is marked as lost
//
// The controller also plans a restore of every snapshot. That meets every object that is missing or truncated, and
// reads a rotating share of the records. It also deletes the streams that a restore has discarded, and what failed snapshots leave.
//
// The package gives nothing up unless an operator has marked it so. Its only lock is the leaf lock of a share.
package scrub
