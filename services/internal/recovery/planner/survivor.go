package planner

import (
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/tiering"
)

// A backup copy has no changes that were made after its snapshot. If the cluster's own bucket still exists, this file
// reads the later deletes and purges from there.

// Survivor is the bucket from which a backup copy was made.
type Survivor struct {
	Store *tiering.Store
	// OnlyPurges restores the streams that were deleted without a purge. If the bucket may no longer have the record
	// of a purge, it restores only the deleted streams for which Named is true.
	OnlyPurges bool
	Named      func(meta.StreamName) bool
}

// erasures are the tombstones of a [Survivor] for the names that the copy has.
type erasures struct {
	deleted []meta.Tombstone
	purged  []meta.Tombstone
}

// readSurvivor returns nothing if the plan has no survivor, or if that cannot be read. A notice then says so.
func (in *inventory) readSurvivor(ctx context.Context) (erasures, error) {
	s := in.opts.Survivor
	if s == nil || !in.IsCopy() {
		return erasures{}, nil
	}
	found, err := in.readErasures(ctx, s.Store)
	if err != nil {
		in.note("%s", UnknownErasures(s.Store.Bucket().Location(), err))
		return erasures{}, context.Cause(ctx)
	}
	if s.OnlyPurges {
		if in.knowsAllPurges(ctx, s.Store) {
			found.deleted = nil
		} else {
			isNamed := func(t meta.Tombstone) bool { return s.Named(t.Stream) }
			found.deleted = slices.DeleteFunc(found.deleted, isNamed)
		}
	}
	found.deleted = append(found.deleted, found.purged...)
	return found, nil
}

// knowsAllPurges reports whether a survivor has every purge after the copy's snapshot. A cluster remembers a purge
// for as long as it has an older snapshot.
func (in *inventory) knowsAllPurges(ctx context.Context, store *tiering.Store) bool {
	if in.Snapshot == nil {
		return false
	}
	snapshots, err := store.Snapshots().LoadAll(ctx)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(snapshots, func(s *tiering.Snapshot) bool { return s.Created <= in.Snapshot.Created })
}

// UnknownErasures is the notice for a survivor that cannot be read.
func UnknownErasures(location string, cause error) string {
	return "streams that were deleted or purged after the backup return, because the cluster's own bucket " + location +
		" cannot be read (" + cause.Error() + "); delete or purge them again"
}

func (in *inventory) readErasures(ctx context.Context, store *tiering.Store) (found erasures, _ error) {
	add := func(list *[]meta.Tombstone, tombstones ...meta.Tombstone) {
		for _, t := range tombstones {
			if in.names.mayHave(t.Stream) {
				*list = append(*list, t)
			}
		}
	}
	j, err := journal.Scan(ctx, journal.In(store.Bucket()), journal.AllGenerations, in.opts.Scratch, func(*catalog.Journal) {})
	if err != nil {
		return found, err
	}
	add(&found.deleted, j.Tombstones...)
	add(&found.purged, j.Purged...)
	for t, err := range tiering.SingleTombstones(ctx, store) {
		if err != nil {
			return found, err
		}
		add(&found.deleted, t)
	}
	scan := tiering.TombstoneScan{
		Newest: j.Folded.File,
		Visit: func(set *tiering.TombstoneSet) error {
			add(&found.deleted, set.Tombstones...)
			return nil
		},
	}
	lost, err := scan.Run(ctx, store)
	if err != nil {
		return found, err
	}
	damaged := len(lost) > 0 || j.Doubt != ""
	if damaged {
		in.note("the cluster's own bucket %s is damaged, so streams that were deleted or purged after the backup may return", store.Bucket().Location())
	}
	return found, nil
}

// reportSurvivor names the streams of a copy that the plan leaves out.
func (p *Plan) reportSurvivor() {
	const shown = 20
	if p.opts.Survivor == nil || !p.IsCopy() {
		return
	}
	var names []string
	for _, t := range p.dropped {
		if !t.Stream.Internal() && p.includes(t.Stream) {
			names = append(names, t.Stream.String())
		}
	}
	if len(names) == 0 {
		return
	}
	if len(names) > shown {
		names = append(slices.Clip(names[:shown]), "and others")
	}
	p.note("these streams were deleted or purged after the backup, and are not restored: %s; "+
		"a restore with --include NAMESPACE/STREAM returns one, unless the cluster's own bucket still records its purge", strings.Join(names, ", "))
}
