package tombstone

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// fullFile is the number of tombstones at which a file is written, and from which it is never replaced.
	fullFile = 50_000
	// maxSingles bounds the single objects that one fold merges.
	maxSingles = 100_000
)

// fold is one run of a [Folder].
type fold struct {
	*Folder
	// The content of the next file, and the objects and rows from which that comes.
	tombstones []meta.Tombstone
	objects    []string
	rows       []catalog.TombstoneRow
}

func (f *fold) run(ctx context.Context, oldRows meta.Revision, now meta.Micros) error {
	unmerged := f.addObjects(ctx) // That must not keep the catalog from shrinking.
	if err := f.addRows(ctx, oldRows, now); err != nil {
		return err
	}
	return errors.Join(unmerged, f.flush(ctx, 1))
}

func (f *fold) isMerged(key string) bool { return !f.merged[key].IsZero() }

func (f *fold) addObjects(ctx context.Context) error {
	for t, err := range tiering.SingleTombstones(ctx, f.opts.Store) {
		if err != nil {
			return err
		}
		if len(f.merged)+len(f.objects) >= maxSingles {
			f.unfinished = true
			break
		}
		if key := tiering.TombstoneKey(t); !f.isMerged(key) {
			if err := f.addObject(ctx, []meta.Tombstone{t}, key); err != nil {
				return err
			}
		}
	}
	_, err := tiering.TombstoneScan{
		Omit: func(file tiering.TombstoneFile) bool { return file.Number > 0 || f.isMerged(file.Keys()[0]) },
		Visit: func(batch *tiering.TombstoneSet) error {
			if err := f.addObject(ctx, batch.Tombstones, batch.Keys()...); err != nil {
				return err
			}
			return f.flush(ctx, fullFile)
		},
	}.Run(ctx, f.opts.Store)
	return err
}

// addObject leaves out a tombstone that covers a live stream. The cluster that a restore has replaced may have written
// one, which would make every later restore drop the stream.
func (f *fold) addObject(ctx context.Context, tombstones []meta.Tombstone, keys ...string) error {
	for _, t := range tombstones {
		if f.opts.Store.Ownership().Generation() > 1 {
			switch live, err := f.opts.Catalog.Stream(ctx, t.Stream); {
			case err == nil && t.Covers(live.Incarnation):
				f.opts.Logger.Warn("an earlier cluster deleted a stream after this one had restored it; the stream stays", "stream", t.Stream.String())
				continue
			case err != nil && !errors.Is(err, meta.ErrNotFound):
				return err
			}
		}
		f.tombstones = append(f.tombstones, t)
	}
	f.objects = append(f.objects, keys...)
	return nil
}

func (f *fold) addRows(ctx context.Context, old meta.Revision, now meta.Micros) error {
	cat := f.opts.Catalog
	cluster, err := cat.Cluster(ctx)
	if err != nil {
		return err
	}
	folded, err := cat.Tombstones().Folded(ctx)
	if err = errors.Join(err, cat.PurgedNames().Forget(ctx)); err != nil {
		return err
	}
	highest := max(meta.Incarnation(max(now, 0)), cluster.Floor, folded.Floor)
	f.kept = 0
	return eachPage(ctx, cat, func(page []catalog.TombstoneRow) error {
		page = slices.DeleteFunc(page, func(row catalog.TombstoneRow) bool { return row.Revision > old || row.Through > highest })
		rows, err := cat.Tombstones().Foldable(ctx, page)
		if err != nil {
			return err
		}
		f.kept += len(page) - len(rows)
		for _, row := range rows {
			f.tombstones, f.rows = append(f.tombstones, row.Tombstone), append(f.rows, row)
		}
		return f.flush(ctx, fullFile)
	})
}

// eachPage passes on all tombstones of the catalog.
func eachPage(ctx context.Context, cat *catalog.Catalog, visit func([]catalog.TombstoneRow) error) error {
	for after := (meta.StreamName{}); ; {
		page, more, err := cat.Tombstones().ListAll(ctx, after, kvstore.MaxPage)
		if err != nil || len(page) == 0 {
			return err
		}
		after = page[len(page)-1].Stream
		if err := visit(page); err != nil || !more {
			return err
		}
	}
}

// flush writes the next file if it would have at least so many new tombstones, and then releases their sources.
func (f *fold) flush(ctx context.Context, least int) error {
	if max(len(f.tombstones), len(f.objects)) < least {
		return nil
	}
	defer func() { f.tombstones, f.objects, f.rows = nil, nil, nil }()
	next, err := f.addNewestFile(ctx)
	if err != nil {
		return err
	}
	set := tiering.NewTombstoneSet(next, f.tombstones)
	if err := PutVerified(ctx, f.opts.Store, set); err != nil {
		return err
	}
	dropped, err := f.opts.Catalog.Tombstones().Drop(ctx, set.String(), f.rows)
	f.dropped.Add(float64(dropped))
	if err != nil {
		return err
	}
	for _, key := range f.objects {
		f.merged[key] = time.Now()
	}
	return nil
}

// addNewestFile adds all versions of the newest file and returns its next version. If that file is full, lost or
// of another generation, it returns the first version of a new one.
func (f *fold) addNewestFile(ctx context.Context) (tiering.TombstoneFile, error) {
	store := f.opts.Store
	files, err := f.files(ctx)
	fresh := tiering.TombstoneFile{Number: 1, Generation: store.Ownership().Generation(), Version: 1}
	if err != nil || len(files) == 0 {
		return fresh, err
	}
	newest := files[0]
	fresh.Number = newest.Number + 1
	if newest.Number == 0 || newest.Generation != fresh.Generation {
		return fresh, nil
	}
	next := tiering.TombstoneFile{Number: newest.Number, Generation: newest.Generation, Version: newest.Version + 1}
	for _, file := range files {
		if !next.Replaces(file) || f.isMerged(file.Keys()[0]) {
			continue
		}
		switch set, err := file.Load(ctx, store, false); {
		case err != nil && !damaged(err):
			return next, err
		case file.Version == newest.Version && (err != nil || len(set.Tombstones) >= fullFile):
			f.objects = slices.DeleteFunc(f.objects, isFolded)
			return fresh, nil
		case err == nil:
			f.tombstones, f.objects = append(f.tombstones, set.Tombstones...), append(f.objects, file.Keys()...)
		}
	}
	return next, nil
}

func isFolded(key string) bool {
	file, ok := tiering.ParseTombstoneFile(key)
	return ok && file.Number > 0
}

// files returns the listed files and the one that the catalog names, newest first.
func (f *fold) files(ctx context.Context) ([]tiering.TombstoneFile, error) {
	folded, err := f.opts.Catalog.Tombstones().Folded(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := tiering.ListTombstoneFiles(ctx, f.opts.Store)
	if file, ok := tiering.ParseTombstoneFile(folded.File); ok && err == nil {
		listed[file] = 0
	}
	return slices.SortedFunc(maps.Keys(listed), func(a, b tiering.TombstoneFile) int { return strings.Compare(b.String(), a.String()) }), err
}

// PutVerified stores a file, and reads both copies back.
func PutVerified(ctx context.Context, store *tiering.Store, set *tiering.TombstoneSet) error {
	if err := set.Put(ctx, store); err != nil {
		return err
	}
	if err := Verify(ctx, store, set.TombstoneFile); err != nil {
		return fmt.Errorf("reading a new file of tombstones back: %w", err)
	}
	return nil
}

// Verify fails unless both copies of a file are sound.
func Verify(ctx context.Context, store *tiering.Store, f tiering.TombstoneFile) error {
	stored, err := f.Load(ctx, store, true)
	if err == nil && len(stored.Damaged) > 0 {
		err = meta.Errorf(meta.ErrCorrupt, "%s: %s", stored.Damaged[0].Key, stored.Damaged[0].Detail)
	}
	return err
}

func damaged(err error) bool {
	return errors.Is(err, bucket.ErrNotExist) || errors.Is(err, meta.ErrCorrupt)
}
