package planner

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// This file is the part of the inventory that reads tombstones. It keeps all recent ones, but of the folded
// ones only those of names that the bucket still mentions.

// foldedFiles are the files of folded tombstones that a plan has read.
type foldedFiles struct {
	catalog.Folded
	files []tiering.TombstoneFile // Newest first.
	// open has the content of those that a running cluster may still replace.
	open map[tiering.TombstoneFile]*tiering.TombstoneSet
	lost bool
}

func (f *foldedFiles) add(set *tiering.TombstoneSet) {
	f.files = append(f.files, set.TombstoneFile)
	f.File, f.Floor = max(f.File, set.String()), max(f.Floor, set.Through+1)
	if set.Number >= f.files[0].Number {
		f.open[set.TombstoneFile] = set
	}
}

// readTombstones lists the tombstones twice if packs may hold the slices of deleted streams.
func (in *inventory) readTombstones(ctx context.Context) error {
	all, listings := slices.Concat(in.settings.Tombstones, in.Journal.Tombstones), 1
	if in.Packs != nil {
		listings = 2
	}
	if in.opts.Known != nil {
		all = append(all, in.opts.Known.Deleted...)
	}
	for range listings {
		for t, err := range tiering.SingleTombstones(ctx, in.source) {
			if err != nil {
				return err
			}
			all = append(all, t)
		}
	}
	erased, err := in.readSurvivor(ctx)
	if err != nil {
		return err
	}
	all = append(all, erased.deleted...)
	in.dead = map[meta.StreamName]meta.Incarnation{}
	in.folded.open, in.folded.Floor = map[tiering.TombstoneFile]*tiering.TombstoneSet{}, max(in.settings.Folded.Floor, in.Journal.Folded.Floor)
	newest := in.Journal.Folded.File
	if in.snapshotIsNewer() {
		newest = in.settings.Folded.File
	}
	lost, err := tiering.TombstoneScan{Newest: newest, Twice: listings > 1, Visit: func(set *tiering.TombstoneSet) error {
		if set.Number > 0 {
			return in.addFolded(ctx, set)
		}
		all = append(all, set.Tombstones...)
		return nil
	}}.Run(ctx, in.source)
	for _, f := range lost {
		in.lose("%s", f.Loss())
		in.folded.lost, in.folded.Floor = true, max(in.folded.Floor, f.Through+1)
	}
	in.Deleted, in.Purged = sortTombstones(all), slices.Concat(in.settings.Purged, in.Journal.Purged, erased.purged)
	in.purged, in.settings.Cluster.Floor = throughOf(in.Purged), max(in.settings.Cluster.Floor, in.folded.Floor)
	for _, t := range in.Deleted {
		in.dead[t.Stream], in.settings.Cluster.Floor = max(in.dead[t.Stream], t.Through), max(in.settings.Cluster.Floor, t.Through+1)
	}
	return err
}

func (in *inventory) addFolded(ctx context.Context, set *tiering.TombstoneSet) error {
	if len(in.folded.files) == 0 {
		if err := in.eachArchived(ctx, func(id meta.ShardID) { in.names.add(id.Stream) }); err != nil {
			return err
		}
	}
	in.folded.add(set)
	for _, t := range set.Tombstones {
		if in.names.mayHave(t.Stream) {
			in.dead[t.Stream] = max(in.dead[t.Stream], t.Through)
		}
	}
	return nil
}

// nameFilter is a Bloom filter. With a million names, it has about 20 false positives in a million.
type nameFilter struct {
	seed maphash.Seed
	bits []uint64
}

const filterBits, filterHashes = 1 << 25, 6

func newNameFilter() nameFilter { return nameFilter{maphash.MakeSeed(), make([]uint64, filterBits/64)} }

func (f nameFilter) places(n meta.StreamName) (places [filterHashes]uint64) {
	h := maphash.Comparable(f.seed, n)
	for i := range uint64(filterHashes) {
		places[i] = (h + i*(h>>32|1)) % filterBits
	}
	return places
}

func (f nameFilter) add(n meta.StreamName) {
	for _, p := range f.places(n) {
		f.bits[p/64] |= 1 << (p % 64)
	}
}

func (f nameFilter) mayHave(n meta.StreamName) bool {
	for _, p := range f.places(n) {
		if f.bits[p/64]&(1<<(p%64)) == 0 {
			return false
		}
	}
	return true
}

func sortTombstones(all []meta.Tombstone) []meta.Tombstone {
	slices.SortFunc(all, func(a, b meta.Tombstone) int {
		return cmp.Or(a.Stream.Compare(b.Stream), cmp.Compare(a.Through, b.Through))
	})
	return slices.Compact(all)
}

// lastOfEach returns the last of each name's sorted tombstones.
func lastOfEach(sorted []meta.Tombstone) (last []meta.Tombstone) {
	for i, t := range sorted {
		if i+1 == len(sorted) || sorted[i+1].Stream != t.Stream {
			last = append(last, t)
		}
	}
	return last
}

func throughOf(tombstones []meta.Tombstone) map[meta.StreamName]meta.Incarnation {
	through := make(map[meta.StreamName]meta.Incarnation, len(tombstones))
	for _, t := range tombstones {
		through[t.Stream] = max(through[t.Stream], t.Through)
	}
	return through
}
