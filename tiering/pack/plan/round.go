package plan

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Input is what a round knows. Any of its functions may be nil. The round does not change the
// entries, and the caller must not change them while it uses the round.
type Input struct {
	// Packs are those of the previous root, and Index is all entries of its parts.
	Packs []pack.Ref
	Index []pack.Entry
	// Found is the whole directories of the packs that the root does not know. It must include
	// the catalog's pending cuts, which the caller has stored in a pack.
	Found []pack.Entry

	Pins   map[meta.ShardID][]Pin  // of all snapshots that can be restored
	Frozen bool                    // a snapshot is being taken, or the pins could not be read
	Fate   func(meta.ShardID) Fate // nil: every shard is live

	// Foreign reports the packs of earlier generations that are not inherited. They stay as they are.
	Foreign func(pack.Key) bool
	// Damaged reports the slices that could not be read. The caller may add to them before Finish.
	Damaged func(*pack.Entry) bool
	// Retire reports the packs that are to be replaced like damaged ones.
	Retire func(pack.Key) bool
	// Written returns when a pack was written. If it is nil, every pack counts as old.
	Written func(pack.Key) meta.Micros
	// Retention returns the limits of the stream that a slice belongs to.
	Retention func(*pack.Entry) Retention

	Now    meta.Micros
	Limits Limits

	off mutation
}

// Result is the outcome of a round.
type Result struct {
	Keep   []pack.Key // the packs that are kept, ascending
	Delete []pack.Key // the packs that the new root adds to its objects to delete, ascending
	// Incomplete lists the packs of which the index does not have as many entries as the root
	// says. A missing entry may be a cut, so nothing is rewritten or deleted until it is rebuilt.
	Incomplete []pack.Key
}

// Purging is a deleted shard whose bytes are still in packs.
type Purging struct {
	Shard   meta.ShardID
	Foreign bool // some are in a pack that is not inherited
	Damaged bool // some are in a pack that is kept for a damaged slice
}
