package tiering

import (
	"context"
	"slices"

	"github.com/varve-io/varve/tiering/pack"
)

// PackScan receives the entries of a bucket's packs, in no order. Its functions are not called concurrently.
type PackScan struct {
	// Begin is called before the first entry, and again whenever the entries so far are to be forgotten.
	Begin func()
	Visit func([]pack.Entry)
	// AcceptLoss reads the directories of all packs if the newest root is lost, which otherwise is an error.
	AcceptLoss bool
	// Replaced adds the packs of earlier generations that the newest root does not index.
	Replaced bool
}

const (
	// scanBytes bounds the size of the packs whose directories a scan holds at a time.
	scanBytes = 2 * pack.MaxBytes
	scanCache = 4 << 20
)

// Run reads the index and the packs that it lacks, a piece at a time. The result has no entries, and is nil if
// the bucket has no shared objects. A copy of it with the entries of some shards is fit for [Salvager.Use].
func (scan PackScan) Run(ctx context.Context, from *Store) (*Packs, []Loss, error) {
	v := newSalvager(from, from.opt, scanCache)
	defer v.Close()
	scanner := packScanner{scan: scan, index: v.s.packs, ownership: v.s.ownership, parallel: v.s.opt.Downloads}
	packs, err := scanner.run(ctx)
	if packs == nil {
		return nil, nil, err
	}
	packs.corrupt = v.s.client.count.damaged.Load() > 0
	return packs, packs.losses, err
}

// visitIndex passes on the entries of a root's index, or none if that fails.
func (sc *packScanner) visitIndex(ctx context.Context, root *pack.Root) error {
	for _, ref := range root.Parts {
		entries, err := sc.index.LoadPart(ctx, ref)
		if err != nil {
			sc.scan.Begin()
			return err
		}
		sc.scan.Visit(entries)
	}
	return nil
}

// addDirectories adds packs to p and passes on their slices, for a bounded size of packs at a time.
func (sc *packScanner) addDirectories(ctx context.Context, p *Packs, needed, spare []pack.Ref) error {
	for len(needed)+len(spare) > 0 {
		var size int64
		take := func(refs *[]pack.Ref) (some []pack.Ref) {
			for len(*refs) > 0 && (size == 0 || size+(*refs)[0].Size <= scanBytes) {
				size += (*refs)[0].Size
				some, *refs = append(some, (*refs)[0]), (*refs)[1:]
			}
			return some
		}
		var some Packs
		if err := sc.loadDirectories(ctx, &some, take(&needed), take(&spare)); err != nil {
			return err
		}
		sc.scan.Visit(some.Entries)
		p.Refs, p.losses = append(p.Refs, some.Refs...), append(p.losses, some.losses...)
	}
	p.sort()
	return nil
}

// replaced returns the listed packs of earlier generations that the scan adds to those of a root. It
// leaves out what a generation's last root was about to delete, which may be damaged or purged, and the packs of a
// first root, which may have the cuts of a restore that never finished.
func (sc *packScanner) replaced(ctx context.Context, root *pack.Root, listed []pack.Ref) ([]pack.Ref, error) {
	refs := slices.DeleteFunc(slices.Clone(listed), func(r pack.Ref) bool {
		return !sc.scan.Replaced || r.Key.Generation >= root.Generation || r.Key.Number == FirstRoot || root.Knows(r.Key)
	})
	if len(refs) == 0 {
		return nil, nil
	}
	ids, err := sc.index.ListRoots(ctx)
	for i, id := range ids {
		if id.Generation >= root.Generation || i+1 < len(ids) && ids[i+1].Generation == id.Generation {
			continue
		}
		if last, err := sc.index.LoadRoot(ctx, id); err == nil {
			refs = slices.DeleteFunc(refs, func(r pack.Ref) bool { return last.Knows(r.Key) && findRef(last.Packs, r.Key) == nil })
		} else if !missingOrCorrupt(err) {
			return nil, err
		}
	}
	return refs, err
}
