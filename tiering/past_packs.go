package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
	"github.com/varve-io/varve/tiering/packindex"
)

// FirstRoot is the number of the root that a restore publishes.
const FirstRoot = 1

// Packs is every slice that a restore takes over: those in the index of the newest root, and
// those in the uploads that this root has not indexed.
type Packs struct {
	Root    pack.RootID  // zero if no root was readable, or the packs are a copy
	Refs    []pack.Ref   // in the order of their keys
	Entries []pack.Entry // the whole directories of those packs, sorted

	losses  []Loss
	corrupt bool // some object did not verify
	// missing has the sizes of the indexed packs that are truncated, and 0 for those that the bucket lacks.
	// They stay indexed, and may be put back.
	missing   map[pack.Key]int64
	indexLost bool       // The root is readable, but a part of its index is not.
	root      *pack.Root // nil if Root is zero
}

// scanAttempts bounds how often a scan of the packs starts again because the root changed.
const scanAttempts = 4

// ErrPacksMoved says that a running cluster has rewritten packs since they were listed. Reading
// the bucket again finds their slices.
var ErrPacksMoved = meta.Errorf(meta.ErrUnavailable, "the cluster that owns the bucket is rewriting its packs: try again")

// Damaged reports whether the root, the index or any pack was found missing or damaged.
func (p *Packs) Damaged() bool {
	return p.corrupt || len(p.losses)+len(p.missing) > 0 || p.indexLost
}

// of returns a shard's entries. Those in missing packs have neither records nor a state, but still
// link its lineages. The receiver may be nil.
func (p *Packs) of(shard meta.ShardID) []pack.Entry {
	if p == nil {
		return nil
	}
	entries := pack.Of(p.Entries, shard)
	if len(p.missing) > 0 {
		entries = slices.Clone(entries)
		for i := range entries {
			e := &entries[i]
			if size, short := p.missing[e.Pack]; short && e.At+e.BodyLen() > size {
				e.NextOffset, e.Stateless = e.FirstOffset, true
			}
		}
	}
	return entries
}

// packScanner is one run of a [PackScan].
type packScanner struct {
	scan      PackScan
	index     *packindex.Index
	ownership *Ownership
	parallel  int // how many directories it reads at once
}

// run reads the index and the directories of the waiting uploads. It returns nil if the
// bucket has no shared objects.
func (sc *packScanner) run(ctx context.Context) (p *Packs, err error) {
	var known *pack.Root // that of the previous attempt
	for range scanAttempts {
		sc.scan.Begin()
		root, lost, err := sc.rootToRestore(ctx, known)
		if err != nil {
			return nil, err
		}
		listed, err := sc.index.ListTwice(ctx, pack.Folder)
		if i := len(listed) - 1; lost == nil && i >= 0 && rootless(listed, root) {
			// The first root may have been published since it was looked for.
			if root, lost, err = sc.rootToRestore(ctx, known); lost == nil && rootless(listed, root) {
				lost = meta.Errorf(meta.ErrCorrupt, "the bucket has pack %s, but lists no root of its generation under %s", listed[i].Key, pack.RootFolder)
			}
		}
		switch {
		case err != nil:
			return nil, err
		case lost != nil && !sc.scan.AcceptLoss:
			return nil, fmt.Errorf("%w; if the root is lost for good, restore with --accept-loss, which reads the directories of all packs instead", lost)
		case lost != nil:
			return sc.packsWithoutRoot(ctx, listed, lost)
		case root == nil:
			return nil, nil
		}
		if p, err = sc.packsOf(ctx, root, listed); err != nil {
			return nil, err
		}
		// A root is deleted before the objects that later roots discard. If it is still there,
		// no upload was deleted before it could be listed.
		if present, err := sc.index.HasRoot(ctx, p.Root); present || err != nil {
			return p, err
		}
		known = root
	}
	return nil, ErrPacksMoved
}

// rootToRestore returns the newest root, or nil if the bucket never had one. Lost says why a root
// that must exist cannot be read.
func (sc *packScanner) rootToRestore(ctx context.Context, known *pack.Root) (root *pack.Root, lost, err error) {
	var listed []pack.RootID
	var markers []uint32
	for attempt := 1; ; attempt++ {
		moreMarkers, markerErr := sc.ownership.Markers(ctx)
		moreRoots, rootErr := sc.index.ListRoots(ctx)
		if err := errors.Join(markerErr, rootErr); err != nil {
			return nil, nil, err
		}
		listed, markers = append(listed, moreRoots...), append(markers, moreMarkers...)
		var failed error
		id, err := plan.NewestRoot(listed, markers, func(id pack.RootID) (present bool, _ error) {
			present, failed = sc.index.HasRoot(ctx, id)
			return present, failed
		})
		switch {
		case failed != nil:
			return nil, nil, failed
		case err == nil && id.Number == 0:
			return nil, nil, nil
		case err == nil && known != nil && known.Published() == id:
			return known, nil, nil
		case err == nil:
			if root, err = sc.index.LoadRoot(ctx, id); !missingOrCorrupt(err) {
				return root, nil, err
			}
			if draft := sc.index.OnlyDraft(ctx, id); draft != nil && !missing(err) {
				return draft, nil, nil
			}
		}
		if attempt == scanAttempts || errors.Is(err, meta.ErrCorrupt) {
			return nil, err, nil
		}
	}
}

// rootless reports whether packs exist whose generation must have published a later root than the given one,
// which may be nil. A restore writes the packs of its first root before that root.
func rootless(listed []pack.Ref, root *pack.Root) bool {
	return slices.ContainsFunc(listed, func(r pack.Ref) bool {
		return (root == nil || r.Key.Generation > root.Generation) && (r.Key.Kind == pack.Uploaded || r.Key.Number > FirstRoot)
	})
}

// packsOf reads a root's index, and the directories of the listed packs that may have further slices.
func (sc *packScanner) packsOf(ctx context.Context, root *pack.Root, listed []pack.Ref) (_ *Packs, err error) {
	p := &Packs{Root: root.Published(), root: root}
	if p.missing, err = sc.missingIndexed(ctx, root, listed); err != nil {
		return nil, err
	}
	replaced, err := sc.replaced(ctx, root, listed)
	if err != nil {
		return nil, err
	}
	var waiting, spare []pack.Ref
	for _, r := range withoutPacks(listed, root.Packs) {
		switch own := r.Key.Generation == root.Generation && !root.Knows(r.Key); {
		case own && r.Key.Kind == pack.Uploaded:
			waiting = append(waiting, r)
		// A copy of a live bucket can have an older root than its packs, or a newer one.
		case own && r.Key.Number > root.Number, len(p.missing) > 0 && r.Key.Generation <= root.Generation, findRef(replaced, r.Key) != nil:
			spare = append(spare, r)
		}
	}
	err = sc.visitIndex(ctx, root)
	if err != nil && !missingOrCorrupt(err) {
		return nil, err
	}
	if err != nil { // The directories have everything that the index had.
		p.indexLost = true
		return p, sc.addDirectories(ctx, p, slices.Concat(p.unreplaced(listed), waiting), spare)
	}
	p.Refs = slices.Clone(root.Packs)
	for _, ref := range root.Packs {
		if ref.Partial {
			p.losses = append(p.losses, unknownSlices(ref.Key, "its directory is damaged"))
		}
	}
	return p, sc.addDirectories(ctx, p, waiting, spare)
}

// unreplaced returns the root's packs, except the missing ones that its round wrote from packs which are all still there.
func (p *Packs) unreplaced(listed []pack.Ref) (refs []pack.Ref) {
	inputs := slices.DeleteFunc(slices.Clone(p.root.Delete), func(key pack.Key) bool { return !key.Kind.IsPack() })
	present := len(inputs) > 0 && !slices.ContainsFunc(inputs, func(key pack.Key) bool { return findRef(listed, key) == nil })
	for _, ref := range p.root.Packs {
		size, short := p.missing[ref.Key]
		if short {
			ref.Size = size
		}
		if !short || !present || ref.Key.Kind != pack.Rewritten || (pack.RootID{Generation: ref.Key.Generation, Number: ref.Key.Number}) != p.Root {
			refs = append(refs, ref)
		}
	}
	return refs
}

// missingIndexed asks for the packs of a root that a listing omits, and returns the value of [Packs.missing].
func (sc *packScanner) missingIndexed(ctx context.Context, root *pack.Root, listed []pack.Ref) (map[pack.Key]int64, error) {
	sizes := map[pack.Key]int64{}
	var unlisted []pack.Key
	for _, ref := range root.Packs {
		if found := findRef(listed, ref.Key); found == nil {
			unlisted = append(unlisted, ref.Key)
		} else if found.Size < ref.Size {
			sizes[ref.Key] = found.Size
		}
	}
	gone, err := sc.index.MissingPacks(ctx, unlisted)
	for _, key := range gone {
		sizes[key] = 0
	}
	return sizes, err
}

// packsWithoutRoot reads the directories of all packs. Duplicates and discarded slices among them
// are harmless, because the cuts lie in packs too.
func (sc *packScanner) packsWithoutRoot(ctx context.Context, listed []pack.Ref, cause error) (*Packs, error) {
	p := &Packs{losses: []Loss{{Why: fmt.Sprintf("only the packs that the bucket lists were read: %v", cause)}}}
	return p, sc.addDirectories(ctx, p, listed, nil)
}

// findRef returns a pack of a sorted list, or nil.
func findRef(refs []pack.Ref, key pack.Key) *pack.Ref {
	if i, found := slices.BinarySearchFunc(refs, key, func(r pack.Ref, k pack.Key) int { return r.Key.Compare(k) }); found {
		return &refs[i]
	}
	return nil
}

func withoutPacks(refs, sorted []pack.Ref) []pack.Ref {
	return slices.DeleteFunc(slices.Clone(refs), func(r pack.Ref) bool { return findRef(sorted, r.Key) != nil })
}

func uniqueRefs(refs []pack.Ref) []pack.Ref {
	sortRefs(refs)
	return slices.CompactFunc(refs, func(a, b pack.Ref) bool { return a.Key == b.Key })
}

func sortRefs(refs []pack.Ref) {
	slices.SortFunc(refs, func(a, b pack.Ref) int { return a.Key.Compare(b.Key) })
}

// loadDirectories adds packs and their slices to p. A needed pack of which slices are unknown is a loss.
func (sc *packScanner) loadDirectories(ctx context.Context, p *Packs, needed, spare []pack.Ref) error {
	refs := slices.Concat(needed, spare)
	found, damage := make([][]pack.Entry, len(refs)), make([]error, len(refs))
	loads, ctx := errgroup.WithContext(ctx)
	loads.SetLimit(sc.parallel)
	for i, ref := range refs {
		loads.Go(func() (err error) {
			found[i], damage[i], err = sc.index.RecoverDirectory(ctx, ref)
			return err
		})
	}
	if err := loads.Wait(); err != nil {
		return err
	}
	for i, ref := range refs {
		if damage[i] != nil {
			if i >= len(needed) {
				continue
			}
			p.losses = append(p.losses, unknownSlices(ref.Key, damage[i].Error()))
		}
		ref.Partial = damage[i] != nil && !missing(damage[i])
		p.add(ref, found[i])
	}
	p.sort()
	return nil
}

func unknownSlices(key pack.Key, why string) Loss {
	return Loss{Why: fmt.Sprintf("pack %s may hold the newest records of any stream: %s", key, why)}
}

// add adds a pack unless it is known to have no slices. The caller sorts p afterwards.
func (p *Packs) add(ref pack.Ref, directory []pack.Entry) {
	if ref.Time == 0 && ref.Key.Kind == pack.Uploaded {
		ref.Time = meta.Micros(ref.Key.Number)
	}
	if ref.Slices = len(directory); ref.Slices > 0 || ref.Partial {
		p.Refs, p.Entries = append(p.Refs, ref), append(p.Entries, directory...)
	}
}

func (p *Packs) sort() {
	sortRefs(p.Refs)
	pack.Sort(p.Entries)
}
