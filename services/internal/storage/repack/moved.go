package repack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/storage/gc"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// noteMoved says that compaction by key or a repair may have moved a shard's records from packs into segments.
func (d *deletes) noteMoved(id meta.ShardID) {
	if d.moved == nil {
		d.moved = map[meta.ShardID]bool{}
	}
	d.moved[id] = true
}

// holdMoved takes a pack off a root's deletions unless the segments to which its records have moved are sound.
// Held says why it took the first one off.
func (c *Compactor) holdMoved(ctx context.Context, root *pack.Root) (held, err error) {
	if len(c.deletes.moved) == 0 {
		return nil, nil
	}
	keys := slices.DeleteFunc(slices.Clone(root.Delete), func(key pack.Key) bool { return !key.Kind.IsPack() })
	moved, failures := make([][]pack.Entry, len(keys)), make([]error, len(keys))
	if err := forEach(ctx, parallel, len(keys), func(i int) {
		var directory []pack.Entry
		info, err := c.opts.Store.Bucket().Head(ctx, keys[i].String())
		if err == nil {
			directory, err = c.opts.Store.PackIndex().LoadDirectory(ctx, pack.Ref{Key: keys[i], Size: info.Size})
		}
		if errors.Is(err, meta.ErrCorrupt) { // Its slices may be sound, and the last copy of their records.
			directory, _, err = c.opts.Store.PackIndex().ScanPack(ctx, pack.Ref{Key: keys[i], Size: info.Size})
		}
		failures[i] = err
		for _, e := range directory {
			if c.deletes.moved[e.Shard] && len(e.Blocks) > 0 {
				moved[i] = append(moved[i], e)
			}
		}
	}); err != nil {
		return nil, err
	}
	hold := func(key pack.Key, why error) {
		root.Delete = slices.DeleteFunc(root.Delete, func(k pack.Key) bool { return k == key })
		held = cmp.Or(held, fmt.Errorf("pack %s stays until the segments that replace it are verified: %w", key, why))
	}
	byShard := map[meta.ShardID][]pack.Entry{}
	for i, err := range failures {
		if err != nil && !lost(err) {
			hold(keys[i], err)
		}
		for _, e := range moved[i] {
			byShard[e.Shard] = append(byShard[e.Shard], e)
		}
	}
	shards := slices.SortedFunc(maps.Keys(byShard), meta.ShardID.Compare)
	failures = make([]error, len(shards))
	size := func(i int) (bytes int64) {
		for _, e := range byShard[shards[i]] {
			bytes += e.RecordBytes()
		}
		return min(bytes, 8<<20) // Large segments are read in ranges.
	}
	if err := forEachDownload(ctx, c.opts.Store, len(shards), size, func(i int) { failures[i] = c.verifyMoved(ctx, shards[i], byShard[shards[i]]) }); err != nil {
		return nil, err
	}
	for i, id := range shards {
		if err := failures[i]; err != nil {
			gc.NoteDamage(ctx, c.opts.Catalog, id, err)
			for _, e := range byShard[id] {
				hold(e.Pack, err)
			}
		}
	}
	return held, nil
}

// verifyMoved reads the segments that a shard has in the place of slices.
func (c *Compactor) verifyMoved(ctx context.Context, id meta.ShardID, entries []pack.Entry) error {
	row, err := c.opts.Catalog.Shard(ctx, id)
	if errors.Is(err, meta.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	m, err := c.opts.Store.Newest(ctx, id, row.Lineage, tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark})
	v := tiering.NewVerifier(c.opts.Store)
	defer v.Close()
	for i := 0; err == nil && m != nil && i < len(entries); i++ {
		err = v.Slice(ctx, m, &entries[i])
	}
	return err
}
