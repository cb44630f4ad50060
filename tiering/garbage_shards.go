package tiering

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// WithObjects reports for each given shard whether it has a segment, a manifest or an index object.
// It lists the objects of all streams together, which is much cheaper than a listing for each shard
// if most have only slices. If there are more than limit objects, it gives up and returns nil.
func (s *Store) WithObjects(ctx context.Context, shards []meta.ShardID, limit int) (map[meta.ShardID]bool, error) {
	found := make(map[meta.ShardID]bool, len(shards))
	for _, id := range shards {
		found[id] = false
	}
	for _, folder := range []string{streamFolder, manifestFolder} {
		for info, err := range s.bucket.List(ctx, folder, "") {
			if limit--; err != nil || limit < 0 {
				return nil, err
			}
			id, _, err := parseShardFolder(info.Key, folder)
			if _, asked := found[id]; asked && err == nil {
				found[id] = true
			}
		}
	}
	return found, nil
}

// storedOf returns the manifest object that lists m's segments, or nil if there is none. Garbage is
// judged by manifest objects alone: a derived manifest already omits the segments that a slice has
// trimmed, which its manifest still names.
func (s *Store) storedOf(ctx context.Context, m *Manifest) (*Manifest, error) {
	switch {
	case m == nil || !m.Derived:
		return m, nil
	case m.Stored.IsZero():
		return nil, nil
	}
	return s.LoadStored(ctx, m.Shard, m.Stored)
}
