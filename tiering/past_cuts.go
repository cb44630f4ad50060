package tiering

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// FirstRoot is the number of the root that a restore publishes.
const FirstRoot = 1

// PublishCuts begins the store's generation with a root that indexes the given packs and a cut for
// every restored shard, and then stores the level marker. From then on no restore believes what
// earlier generations add to those shards.
//
// If an interrupted restore has published that root, it must have the same cuts, or the error is a
// [meta.ErrConflict].
//
// Deprecated: It holds the whole index in memory. Use `varve restore`.
func (s *Store) PublishCuts(ctx context.Context, packs *Packs, cuts []pack.Header) error {
	id := pack.RootID{Generation: s.Generation(), Number: FirstRoot}
	published, err := s.HasRoot(ctx, id)
	if err == nil && published {
		err = s.checkCuts(ctx, id, cuts)
	} else if err == nil {
		err = s.putCuts(ctx, packs, cuts)
	}
	if err != nil {
		return err
	}
	return s.PutMarker(ctx)
}

func (s *Store) checkCuts(ctx context.Context, id pack.RootID, cuts []pack.Header) error {
	root, err := s.LoadRoot(ctx, id)
	if err != nil {
		return err
	}
	index, err := s.loadIndex(ctx, root)
	if err != nil {
		return err
	}
	for _, cut := range cuts {
		if !slices.ContainsFunc(pack.Of(index, cut.Shard), func(e pack.Entry) bool { return e.ID() == cut.ID() && e.Parent == cut.Parent }) {
			return meta.Errorf(meta.ErrConflict, "the interrupted restore had made another choice for shard %s: repeat it with the same flags, or start again with an empty data directory", cut.Shard)
		}
	}
	return nil
}

func (s *Store) putCuts(ctx context.Context, packs *Packs, cuts []pack.Header) error {
	all := &Packs{Refs: slices.Clone(packs.Refs), Entries: slices.Clip(packs.Entries)}
	content := make([]*pack.Slice, len(cuts))
	for i, cut := range cuts {
		var err error
		if content[i], err = pack.NewSlice(cut, nil, nil); err != nil {
			return err
		}
	}
	for _, some := range fillPacks(content, (*pack.Slice).Size) {
		if err := s.putRestored(ctx, all, some); err != nil {
			return err
		}
	}
	all.sort()
	parts, err := s.PutParts(ctx, FirstRoot, all.Entries)
	if err != nil {
		return err
	}
	id, err := s.newID()
	if err != nil {
		return err
	}
	// The old root's objects to delete are left out. The compactor finds them by its listing of all packs.
	return s.PutRoot(ctx, &pack.Root{
		Generation: s.Generation(), Number: FirstRoot, ID: id, Time: meta.MicrosOf(s.opt.Now()), Parts: parts, Packs: all.Refs,
	})
}

// putRestored stores a pack for the first root, and adds it to packs.
func (s *Store) putRestored(ctx context.Context, packs *Packs, content []*pack.Slice) error {
	key, err := s.NewPackKey(pack.Rewritten, FirstRoot)
	if err != nil {
		return err
	}
	ref, directory, err := s.PutPack(ctx, key, content)
	packs.add(ref, directory)
	return err
}

// fillPacks divides slices into consecutive runs that each fit one pack.
func fillPacks[T any](all []T, size func(T) int64) (runs [][]T) {
	for len(all) > 0 {
		n := 1
		for total := size(all[0]); n < len(all) && total+size(all[n]) <= int64(pack.MaxSize); n++ {
			total += size(all[n])
		}
		runs, all = append(runs, all[:n]), all[n:]
	}
	return runs
}
