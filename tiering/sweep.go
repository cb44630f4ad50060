package tiering

import (
	"cmp"
	"context"
	"slices"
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

// SweepResult says what a sweep did.
type SweepResult struct {
	Listed, Deleted, Failed int
	Pinned, Waiting         int // garbage kept for a reader, and for the grace
	Kept                    int // garbage found that a snapshot keeps, perhaps more than once
	OtherLineages           int // unnamed objects of another lineage, left alone
	Unknown                 int // keys that belong to nothing known, left alone
	UnknownKeys             []string
	// After is where to go on; empty when the shard was swept to its end.
	After string
}

// Sweep deletes the garbage of a shard that [Store.FindGarbage] finds. It leaves
// objects that a running reader of this store uses, and objects whose grace, counted
// from the first sweep that found them, is not over. A superseded manifest is deleted
// after the objects that it retired, so a sweep can be interrupted at any point.
// A delete that failed is counted and found again by the next sweep. A replacement that
// is missing or corrupt ends the sweep with a [*DamagedError].
func (s *Store) Sweep(ctx context.Context, req SweepRequest) (SweepResult, error) {
	found, out, err := s.FindGarbage(ctx, req)
	if err != nil {
		return out, err
	}
	sw := &sweep{s: s, readers: s.Protection(nil), out: out, verifier: NewVerifier(s)}
	defer sw.verifier.Close()
	if len(found.Garbage) > 0 {
		if sw.newest, err = sw.verifier.Manifest(ctx, req.Shard, cmp.Or(found.Newest, found.Base)); err != nil {
			return out, err
		}
	}
	err = sw.run(ctx, found)
	return sw.out, err
}

// sweep deletes the findings of one listing.
type sweep struct {
	s       *Store
	readers *Protection
	waiting [][2]ManifestID // the first and last manifest that can name each retired object that stays
	out     SweepResult

	verifier *Verifier
	newest   *Manifest
}

func (sw *sweep) run(ctx context.Context, found Findings) error {
	var segments, indexes, manifests []Garbage
	for _, g := range found.Garbage {
		switch {
		case g.Kind == GarbageSegment:
			segments = append(segments, g)
		case g.Kind == GarbageManifest:
			manifests = append(manifests, g)
		case !found.Blocks(g):
			indexes = append(indexes, g)
		}
	}
	if err := sw.delete(ctx, segments); err != nil {
		return err
	}
	for _, g := range manifests {
		if sw.needed(g.Manifest) {
			continue
		}
		if err := sw.delete(ctx, []Garbage{g}); err != nil {
			return err
		}
	}
	// A later sweep needs the index objects of a manifest to find what it retired.
	var unneeded []Garbage
	for _, g := range indexes {
		if !sw.needed(g.Manifest) {
			unneeded = append(unneeded, g)
		}
	}
	return sw.delete(ctx, unneeded)
}

// delete removes the objects that no reader can need any more.
func (sw *sweep) delete(ctx context.Context, list []Garbage) error {
	var keys []string
	namedBy := map[string]ManifestID{}
	for _, g := range list {
		read, err := sw.readers.Read(ctx, g.Key)
		switch {
		case err != nil:
			return err
		case read:
			sw.out.Pinned++
		case g.NeedsGrace() && sw.s.seenFor(g.Key) < sw.s.opt.Grace:
			sw.out.Waiting++
		default:
			if err := sw.verifier.Replacement(ctx, sw.newest, g.Key); err != nil {
				return err
			}
			keys, namedBy[g.Key] = append(keys, g.Key), g.Manifest
			continue
		}
		sw.keep(g.Key, g.Manifest)
	}
	failed, err := sw.s.Remove(ctx, keys)
	sw.out.Deleted += len(keys) - len(failed)
	if err != nil {
		return err
	}
	sw.out.Failed += len(failed)
	for _, f := range failed {
		sw.keep(f.Key, namedBy[f.Key])
	}
	return nil
}

func (sw *sweep) keep(key string, namedBy ManifestID) {
	if o, ok := parseObjectKey(key); ok && !namedBy.IsZero() {
		sw.waiting = append(sw.waiting, [2]ManifestID{o.since, namedBy})
	}
}

// needed reports whether a manifest names a retired object that stays.
func (sw *sweep) needed(id ManifestID) bool {
	return slices.ContainsFunc(sw.waiting, func(span [2]ManifestID) bool { return !older(id, span[0]) && !older(span[1], id) })
}

// seenFor returns how long ago a sweep of this store first found an object to be garbage.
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
