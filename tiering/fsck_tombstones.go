package tiering

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// tombstoneFiles reads the files that it has not read yet. Of the folded ones, it keeps only the names that have
// objects, slices or pins.
func (f *fsck) tombstoneFiles(ctx context.Context) error {
	var used map[meta.StreamName]bool
	first := f.filesRead == nil
	if first {
		f.filesRead = map[TombstoneFile]bool{}
	}
	lost, err := TombstoneScan{
		Newest: f.o.Folded, Both: true,
		Omit: func(file TombstoneFile) bool { return f.filesRead[file] },
		Visit: func(set *TombstoneSet) (err error) {
			f.filesRead[set.TombstoneFile] = true
			for _, d := range set.Damaged {
				if d.Fault == FaultCorrupt { // A single copy may be an interrupted write or delete.
					f.find(d)
				}
			}
			if set.Number > 0 && used == nil {
				used, err = f.usedNames(ctx)
			}
			for _, t := range set.Tombstones {
				if set.Number == 0 || used[t.Stream] {
					f.dead[t.Stream] = max(f.dead[t.Stream], t.Through)
				}
			}
			return err
		},
	}.run(ctx, f.src)
	for i := 0; first && i < len(lost); i++ {
		f.find(Finding{Fault: FaultMissing, Key: lost[i].String(), Detail: lost[i].Loss()})
	}
	return err
}

func (f *fsck) usedNames(ctx context.Context) (map[meta.StreamName]bool, error) {
	used := map[meta.StreamName]bool{}
	for _, id := range f.shared.shards() {
		used[id.Stream] = true
	}
	for id := range f.pins {
		used[id.Stream] = true
	}
	for _, folder := range []string{manifestFolder, streamFolder} {
		for info, err := range f.src.List(ctx, folder) {
			if err != nil {
				return nil, err
			}
			if id, _, err := parseShardFolder(info.Key, folder); err == nil {
				used[id.Stream] = true
			}
		}
	}
	return used, nil
}
