package outdated

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// This file brings back the streams whose creation a recovered catalog has lost.

// lostStream is the newest incarnation of a name that this cluster has archived, and that the catalog lacks.
type lostStream struct {
	incarnation meta.Incarnation
	archived    []meta.ShardID
}

// findLostStreams takes the incarnations that the catalog has. The result still includes deleted streams.
func (c check) findLostStreams(marks map[meta.ShardID]mark, known map[meta.StreamName]meta.Incarnation) map[meta.StreamName]lostStream {
	lost := map[meta.StreamName]lostStream{}
	for id, m := range marks {
		s := lost[id.Stream]
		if m.Lineage.Generation() != c.Store.Generation() || id.Incarnation <= known[id.Stream] || id.Incarnation < s.incarnation {
			continue
		}
		if id.Incarnation > s.incarnation {
			s = lostStream{incarnation: id.Incarnation}
		}
		s.archived = append(s.archived, id)
		lost[id.Stream] = s
	}
	return lost
}

// recreate gives a lost stream the rows of a new one, with the settings in its archive. Its archived shards
// are stopped from the beginning, because another broker may already serve, and would find them empty.
func (c check) recreate(ctx context.Context, name meta.StreamName, lost lostStream, marks map[meta.ShardID]mark) error {
	tombstone, err := c.Catalog.Tombstone(ctx, name)
	if unlessUnknown(err) != nil {
		return err
	}
	if tombstone.Covers(lost.incarnation) {
		return nil // The delete has not reached the bucket yet.
	}
	var s catalog.StreamShards
	reached := map[meta.ShardID]Position{}
	for _, id := range lost.archived {
		m, err := c.Store.Newest(ctx, id, marks[id].Lineage, tiering.ManifestID{})
		if err != nil || m == nil {
			return unlessUnreadable(err)
		}
		reached[id] = Position{marks[id].Lineage, max(marks[id].Epoch, m.Epoch)}
		if row, err := catalog.DecodeStream(m.Row); err == nil && row.Incarnation == lost.incarnation && row.Updated >= s.Stream.Updated {
			s.Stream = row
		}
	}
	if s.Stream.Incarnation == 0 {
		return nil
	}
	cluster, err := c.Catalog.Cluster(ctx)
	if err != nil {
		return err
	}
	for n := range s.Stream.Shards {
		row := catalog.ShardRow{ID: s.Stream.Shard(n), State: catalog.ShardCreated, Lineage: cluster.FirstLineage()}
		if p, archived := reached[row.ID]; archived {
			row = row.Stopped(c.Self, p.Lineage, p.Epoch)
		}
		s.Shards = append(s.Shards, row)
	}
	err = c.Catalog.Recreate(ctx, s)
	if errors.Is(err, meta.ErrExists) { // A restore had left it out, or another stream has its name.
		return c.leaveOut(ctx, catalog.LeftOut{Name: name, Incarnation: lost.incarnation})
	}
	if err != nil {
		return unlessUnknown(err)
	}
	c.Logger.Warn("repeated a creation that the recovered catalog had lost", "stream", name.String())
	return nil
}

// leaveOut lets an operator decide about a lost stream that cannot be recreated.
func (c check) leaveOut(ctx context.Context, l catalog.LeftOut) error {
	c.Logger.Warn("the recovered catalog lacks an archived stream; see `varve left-out list`", "stream", l.Name.String())
	err := c.Catalog.AddLeftOut(ctx, []catalog.LeftOut{l})
	if errors.Is(err, meta.ErrExists) {
		return nil // The row of the restore stays.
	}
	return err
}
