package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

const snapshotFolder, tombstoneFolder = "snapshots/", "tombstones/"

// commit makes the plan's snapshot the target's, and deletes what that does not need. It returns how many objects.
func (r *copyRun) commit(ctx context.Context, p *planner.Plan, copied *planner.Copied) (int, error) {
	if err := copied.VerifyReplacements(ctx); err != nil {
		return 0, r.readBack(err)
	}
	// The lists are made before the fence is checked, so they have nothing of a later run.
	var listed []string
	for _, folder := range []string{snapshotFolder, pack.RootFolder, pack.Folder, tombstoneFolder} {
		for info, err := range r.to.Bucket().List(ctx, folder, "") {
			if err != nil {
				return 0, err
			}
			listed = append(listed, info.Key)
		}
	}
	under := func(prefix string) []string {
		return slices.DeleteFunc(slices.Clone(listed), func(key string) bool {
			return !strings.HasPrefix(key, prefix) || strings.HasPrefix(key, snapshotFolder+p.Snapshot.ID.Key())
		})
	}
	snapshots, roots, shared := under(snapshotFolder), under(pack.RootFolder), under(pack.Folder)
	root := &pack.Root{Generation: r.to.Ownership().Generation()}
	for _, key := range roots {
		id, _ := pack.ParseRootID(key)
		root.Number = max(root.Number, id.Number)
	}
	if len(roots)+len(shared) > 0 {
		if err := r.publishRoot(ctx, root, copied, true); err != nil {
			return 0, err
		}
	}
	tombstones, err := p.CopyTombstones(ctx, r.to, r.Deep)
	if err == nil {
		err = tombstones.PutFolded(ctx) // The snapshot names them, and has only the recent tombstones.
	}
	if err != nil {
		return 0, err
	}
	if err := r.publishSnapshot(ctx, p.Snapshot); err != nil {
		return 0, err
	}
	if err := tombstones.PutRecent(ctx); err != nil {
		return 0, err
	}
	// A descriptor goes before its parts, and a root before its packs.
	descriptors := slices.DeleteFunc(slices.Clone(snapshots), func(key string) bool { return !strings.HasSuffix(key, ".json") })
	if err := r.remove(ctx, descriptors); err != nil {
		return 0, err
	}
	if copied.DropsPacks() {
		roots = append(roots, root.Published().String())
		for _, part := range root.Parts {
			shared = append(shared, part.Key.String())
		}
		if err := r.publishRoot(ctx, root, copied, false); err != nil {
			return 0, err
		}
	}
	shared = slices.DeleteFunc(shared, func(name string) bool {
		key, err := pack.ParseKey(name)
		return err != nil || root.Knows(key)
	})
	rest := slices.Concat(snapshots, shared)
	for _, keys := range append(slices.Collect(slices.Chunk(roots, 1)), rest) {
		if err := r.remove(ctx, keys); err != nil {
			return 0, err
		}
	}
	deleted := len(roots) + len(rest)
	err = copied.EachUnneeded(func(keys []string) error {
		deleted += len(keys)
		return r.remove(ctx, keys)
	})
	if err != nil {
		return deleted, err
	}
	replaced := slices.DeleteFunc(under(tombstoneFolder), func(key string) bool { return tombstones.Needs(ctx, key) })
	return deleted + len(replaced), r.remove(ctx, replaced)
}

// publishRoot replaces a root by its successor, which has all packs or only the needed ones.
func (r *copyRun) publishRoot(ctx context.Context, root *pack.Root, copied *planner.Copied, all bool) (err error) {
	root.Number++
	root.ID, root.Time = uuid.New(), meta.MicrosOf(time.Now())
	if err := copied.Index(ctx, root, all); err != nil {
		return err
	}
	if err := r.guarded(ctx, func(ctx context.Context) error { return r.to.PackIndex().PutRoot(ctx, root) }); err != nil {
		return err
	}
	_, err = r.to.PackIndex().LoadRoot(ctx, root.Published())
	for i := 0; err == nil && i < len(root.Parts); i++ {
		_, err = r.to.PackIndex().LoadPart(ctx, root.Parts[i])
	}
	if err != nil {
		return r.readBack(err)
	}
	return r.to.Mender().Claims(ctx) // This writes the level marker.
}

func (r *copyRun) publishSnapshot(ctx context.Context, original *tiering.Snapshot) error {
	snap := *original
	snap.Parts, snap.Scheduled = nil, true // A cluster that continues from the copy lets it expire.
	for i, part := range original.Parts {
		data, err := r.from.Snapshots().Part(ctx, original, i)
		if err == nil {
			err = r.to.Snapshots().PutPart(ctx, &snap, data, part.First)
		}
		if err != nil {
			return err
		}
		if _, err := r.to.Snapshots().Part(ctx, &snap, i); err != nil {
			return r.readBack(err)
		}
	}
	if err := r.guarded(ctx, func(ctx context.Context) error { return r.to.Snapshots().Put(ctx, &snap) }); err != nil {
		return err
	}
	_, err := r.to.Snapshots().Load(ctx, snap.ID)
	return r.readBack(err)
}

// readBack returns the error to report for a read of the target. After damage, the next run reads the whole target.
func (r *copyRun) readBack(err error) error {
	if !errors.Is(err, meta.ErrCorrupt) && !errors.Is(err, bucket.ErrNotExist) {
		return err
	}
	r.note.Corrupt = true
	return fmt.Errorf("a new object of the target is missing or damaged, so the objects that it replaces stay: run the copy again: %w", err)
}
