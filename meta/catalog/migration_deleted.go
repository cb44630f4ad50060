package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirDeletedCopies has a [deletedCopy] for each name of which a copy from Kafka was deleted. Unlike a tombstone,
// it is never folded.
const dirDeletedCopies = "deleted-copies/"

// deletedCopy is the last deleted copy of a name.
type deletedCopy struct {
	Incarnation meta.Incarnation `json:"incarnation"`
	Promoted    bool             `json:"promoted,omitempty"`
}

// noteDeleted returns the operations that record the deletion of a copy.
func (m Migrations) noteDeleted(row StreamRow) []kvstore.Op {
	if !m.c.Enabled(FeatureSafeDefaults) {
		return nil
	}
	return []kvstore.Op{putRow(dirDeletedCopies+row.Name.Escaped(), deletedCopy{row.Incarnation, row.Config.Migration.Promoted})}
}

// WasDeleted reports whether the last deleted stream of a name may have been a promoted copy. A tombstone does not say
// what it stands for, so that holds for every stream except a copy that is known to have been unfinished.
func (m Migrations) WasDeleted(ctx context.Context, name meta.StreamName) (bool, error) {
	tombstone, err := m.c.Tombstones().Get(ctx, name)
	if err != nil {
		return false, err
	}
	last, _, err := getRow[deletedCopy](ctx, m.c, dirDeletedCopies+name.Escaped())
	return last.Promoted || tombstone.Through > last.Incarnation, err
}
