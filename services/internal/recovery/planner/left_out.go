package planner

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/tiering"
)

// Selection names left-out streams by their namespaces or their full names.
type Selection []string

// find returns the selected streams, each after the internal streams with its dead letters.
func (s Selection) find(ctx context.Context, cat *catalog.Catalog, newestOnly bool) (found []catalog.LeftOut, _ error) {
	all, err := cat.LeftOutStreams().List(ctx)
	if err != nil {
		return nil, err
	}
	matched, owners, names := map[string]bool{}, map[string]bool{}, map[meta.StreamName]bool{}
	take := func(l catalog.LeftOut) bool {
		if newestOnly && names[l.Name] {
			return false
		}
		found, names[l.Name] = append(found, l), true
		return true
	}
	slices.Reverse(all) // Reserved streams come first now, and later incarnations before earlier ones.
	for _, l := range all {
		if !l.Name.Internal() && (slices.Contains(s, l.Name.Namespace) || slices.Contains(s, l.Name.String())) && take(l) {
			matched[l.Name.Namespace], matched[l.Name.String()] = true, true
			owners[meta.DeadLetterPrefix(l.Name, l.Incarnation)] = l.Discarded
		}
	}
	for _, l := range all {
		discarded, owned := owners[l.Name.Name[:strings.LastIndex(l.Name.Name, "/")+1]]
		if l.Name.Internal() && owned && (!newestOnly || discarded == l.Discarded) {
			take(l)
		}
	}
	if i := slices.IndexFunc(s, func(name string) bool { return !matched[name] }); i >= 0 {
		return nil, meta.Errorf(meta.ErrNotFound, "no left-out stream matches %.250q: `varve left-out list` shows them", s[i])
	}
	slices.Reverse(found)
	return found, nil
}

// Adopt takes left-out streams into a running cluster, with all of their archived records. The journal has their
// timelines before they can be used.
func Adopt(
	ctx context.Context, cat *catalog.Catalog, store *tiering.Store, j *journal.Writer, s Selection, acceptLoss bool,
) ([]catalog.LeftOut, []tiering.Loss, error) {
	streams, err := s.find(ctx, cat, true)
	if err != nil {
		return nil, nil, err
	}
	for _, l := range streams {
		if _, err := cat.Stream(ctx, l.Name); !errors.Is(err, meta.ErrNotFound) {
			return nil, nil, cmp.Or(err, meta.Errorf(meta.ErrExists, "stream %s cannot be adopted, because a new stream has its name", l.Name))
		}
	}
	settings, err := cat.Settings(ctx)
	if err != nil {
		return nil, nil, err
	}
	p, err := Read(ctx, store, Options{
		Goal: ToAdopt, Lineage: settings.Cluster.FirstLineage(), Resumed: true, adopt: streams, namespaces: settings.Namespaces, AcceptLoss: acceptLoss,
	})
	if err != nil {
		return nil, nil, err
	}
	defer p.Close()
	if err := p.LossError("archived data is missing from the bucket: put the objects back, or add --accept-loss"); err != nil && !acceptLoss {
		return nil, nil, meta.Invalidf("%v", err)
	}
	if err := errors.Join(p.NoteSteps(ctx, cat), p.Rewrite(ctx, store, nil)); err != nil {
		return nil, nil, err
	}
	rows := map[meta.StreamName]catalog.StreamShards{}
	if err := p.batches(func(streams []*Stream) error {
		all := p.rowsOf(streams)
		for _, s := range all {
			rows[s.Stream.Name] = s
		}
		return errors.Join(cat.Timelines().Import(ctx, all, true), cat.Garbage().Note(ctx, removedShards(streams)))
	}); err != nil {
		return nil, nil, err
	}
	if !j.Save(ctx) {
		return nil, nil, meta.Errorf(meta.ErrUnavailable, "the adoption could not be written to the journal in the bucket: try again")
	}
	for _, l := range streams {
		stream, planned := rows[l.Name]
		if planned {
			err = cat.LeftOutStreams().Adopt(ctx, l, stream)
		} else if row, _ := catalog.DecodeStream(l.Row); row.Config.Migration.Copying() {
			err = meta.Invalidf("stream %s cannot be adopted, because it is an unfinished copy from Kafka: run `varve migrate copy` again", l.Name)
		} else if !l.Name.Internal() {
			err = meta.Errorf(meta.ErrNotFound, "stream %s cannot be adopted, because its name was deleted afterwards", l.Name)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	// A note from before its shard existed may have been cleared.
	return streams, p.Losses, forEach(ctx, parallel, p.Damage, cat.Damage().Note)
}

// Purge deletes left-out streams, also from the snapshots, and frees their names.
func Purge(ctx context.Context, cat *catalog.Catalog, s Selection) ([]catalog.LeftOut, error) {
	streams, err := s.find(ctx, cat, false)
	slices.SortStableFunc(streams, func(a, b catalog.LeftOut) int { return cmp.Compare(a.Incarnation, b.Incarnation) })
	for _, l := range streams {
		if err == nil {
			err = cat.LeftOutStreams().Delete(ctx, l, true)
		}
		if err == nil {
			err = cat.PurgedNames().Note(ctx, meta.Tombstone{Stream: l.Name, Through: l.Incarnation})
		}
	}
	return streams, err
}

// DeleteDiscarded deletes the discarded streams, if the cluster has inherited its bucket.
func DeleteDiscarded(ctx context.Context, cat *catalog.Catalog, generation uint32) error {
	if generation <= 1 {
		return nil
	}
	if _, discarded, err := cat.LeftOutStreams().Any(ctx); !discarded {
		return err
	}
	if inherited, err := cat.Restore().Inherited(ctx); inherited.Generation() < generation {
		return err
	}
	all, err := cat.LeftOutStreams().List(ctx)
	for i := 0; err == nil && i < len(all) && all[i].Discarded; i++ {
		if err = cat.LeftOutStreams().Delete(ctx, all[i], false); errors.Is(err, meta.ErrExists) {
			err = nil // It goes after the stream that has its name.
		}
	}
	return err
}
