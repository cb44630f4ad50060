package tiering

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

// Authority is what a shard's log says about its objects. It is asked for after
// candidates were listed, and must be of that moment or later.
type Authority struct {
	// Through: an unnamed object whose key has this epoch or a lower one is
	// garbage. For a live shard it is the leader's own epoch less one, given only
	// once the epoch's opening entry is committed, so that every mark of a lower
	// epoch is either in Marked or will never commit. For a hibernating shard it is
	// the row's epoch. 0 means that no epoch is over.
	Through meta.Epoch
	// Manifest is the newest written one that the log confirms; nil when there is
	// none, and then nothing counts as retired. The row's base, from an earlier
	// lineage, protects what it names and retires nothing. A derived manifest stands
	// for the manifest object under it.
	//
	// Load it by the name that the log gives. Never take it from [Store.Newest]:
	// a listing that omits it would make all its segments look like garbage.
	Manifest *Manifest
	// Marked reports whether an archive mark in the log names the object, committed
	// or not, whether its manifest is written or not. Nil means that none does.
	Marked func(key string) bool
	// Pins are the manifests of the shard that snapshots keep.
	Pins []Pin
}

// SweepRequest says what to sweep. Who may call is the log's business too: a live
// shard's leader, or the one controller for a shard that hibernates.
type SweepRequest struct {
	Shard   meta.ShardID
	Lineage meta.Lineage // the own one; objects of others are left alone
	// Authority is called after each listing. An error ends the sweep: so a leader
	// that is deposed meanwhile returns one.
	Authority func(context.Context) (Authority, error)
	// Nobodys: below this lineage nobody writes any more, on an operator's word. What this
	// shard's manifests retired of those goes as well.
	Nobodys meta.Lineage
	Limit   int    // most objects to look at; default 10,000
	After   string // where an earlier sweep ended: its SweepResult.After
}

// SweepResult counts what [Store.FindGarbage] or [Store.SweepIncarnation] has met.
type SweepResult struct {
	Listed, Deleted, Failed int
	Kept                    int // garbage found that a snapshot keeps, perhaps more than once
	OtherLineages           int // unnamed objects of another lineage, left alone
	Unknown                 int // keys that belong to nothing known, left alone
	UnknownKeys             []string
	// After is where to go on; empty when the shard was swept to its end.
	After string
}

// seenFor returns how long ago this store first found an object to be garbage.
func (s *Store) seenFor(key string) time.Duration {
	now := s.opt.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	first, ok := s.seen[key]
	if !ok {
		s.seen[key], first = now, now
	}
	return now.Sub(first)
}
