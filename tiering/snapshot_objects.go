package tiering

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// snapshotObjects yields a snapshot's objects. Parts are numbered without gaps, so those that
// the listing omits are found by name. A pair with an error is the last.
func (s *Store) snapshotObjects(ctx context.Context, id meta.SnapshotID) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		listed := map[string]bool{}
		for info, err := range s.bucket.List(ctx, snapshotFolder+id.Key()+"/", "") {
			if !yield(info, err) || err != nil {
				return
			}
			listed[info.Key] = true
		}
		for n := 0; ; n++ {
			key := partKey(id, n)
			if listed[key] {
				continue
			}
			_, err := s.bucket.Head(ctx, key)
			if missing(err) || !yield(bucket.Info{Key: key}, err) || err != nil {
				return
			}
		}
	}
}
