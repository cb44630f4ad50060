package plan

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Exists asks the bucket for a published root by its key.
type Exists func(pack.RootID) (bool, error)

// NewestRoot returns the root from which a restore begins, given the listed roots and the
// generations of the listed level markers. It is zero if the bucket has no shared objects. If the
// listing is too stale to tell, the error is a [meta.ErrUnavailable] and the caller may list again.
func NewestRoot(listed []pack.RootID, markers []uint32, exists Exists) (pack.RootID, error) {
	return newestRoot(listed, markers, exists, 0)
}

func newestRoot(listed []pack.RootID, markers []uint32, exists Exists, off mutation) (pack.RootID, error) {
	var id pack.RootID
	if len(listed) > 0 {
		id = slices.MaxFunc(listed, pack.RootID.Compare)
	}
	if len(markers) > 0 && slices.Max(markers) > id.Generation && off != ignoreMarkers {
		return pack.RootID{}, meta.Errorf(meta.ErrUnavailable, "generation %d has written shared objects, but the bucket lists no root of it under %s: try again, or put the root back",
			slices.Max(markers), pack.RootFolder)
	}
	if len(listed) == 0 || off == trustRootListing {
		return id, nil
	}
	for {
		next := pack.RootID{Generation: id.Generation, Number: id.Number + 1}
		found, err := exists(next)
		if err != nil {
			return pack.RootID{}, err
		}
		if !found {
			break
		}
		id = next
	}
	// Roots are deleted oldest first. If this one is still there, the next was not deleted before.
	found, err := exists(id)
	if err == nil && !found {
		err = meta.Errorf(meta.ErrUnavailable, "the bucket lists root %s, which has been deleted, and no later one: try again", id)
	}
	if err != nil {
		return pack.RootID{}, err
	}
	return id, nil
}

// Deletions returns the keys that a published root allows to delete, in stages. A stage begins
// only when the one before it has succeeded, and the keys of a stage may go in any order.
//
//  1. The drafts of earlier roots, so that a catalog from a backup names a missing root.
//  2. The earlier published roots of the generation, oldest first. They are found by key, because
//     one that a listing omits would outlive its packs.
//  3. The other objects that the root lists.
func Deletions(root *pack.Root, exists Exists) ([][]string, error) {
	return deletions(root, exists, 0)
}

func deletions(root *pack.Root, exists Exists, off mutation) ([][]string, error) {
	var stages [][]string
	for id := root.Published(); id.Number > 1; {
		id.Number--
		found, err := exists(id)
		if err != nil {
			return nil, err
		}
		if !found {
			break
		}
		stages = append(stages, []string{id.String()})
	}
	var drafts, rest []string
	for _, key := range root.Delete {
		if key.Kind == pack.Draft && off != rootsBeforeDrafts {
			drafts = append(drafts, key.String())
		} else {
			rest = append(rest, key.String())
		}
	}
	if off != newestRootFirst {
		slices.Reverse(stages)
	}
	stages = slices.Concat([][]string{drafts}, stages, [][]string{rest})
	return slices.DeleteFunc(stages, func(keys []string) bool { return len(keys) == 0 }), nil
}
