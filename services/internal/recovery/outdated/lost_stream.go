package outdated

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// This file brings back the streams and shards whose creation a recovered catalog has lost.

// lostStream is the newest incarnation of a name that this cluster has archived, if the catalog lacks it or
// some of its shards.
type lostStream struct {
	incarnation meta.Incarnation
	archived    []meta.ShardID // Only shards that the catalog lacks.
}

// knownStream is what the recovered catalog has of a name.
type knownStream struct {
	incarnation meta.Incarnation
	shards      uint32
}

func (k knownStream) lacks(id meta.ShardID) bool {
	if id.Incarnation == k.incarnation {
		return id.Shard >= k.shards
	}
	return id.Incarnation > k.incarnation
}

// findLostStreams compares the marks with the catalog's streams. The result still includes deleted streams.
func (c check) findLostStreams(marks map[meta.ShardID]mark, known map[meta.StreamName]knownStream) map[meta.StreamName]lostStream {
	lost := map[meta.StreamName]lostStream{}
	for id, m := range marks {
		s := lost[id.Stream]
		if m.Lineage.Generation() != c.Store.Ownership().Generation() || !known[id.Stream].lacks(id) || id.Incarnation < s.incarnation {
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

// bringBack repeats what the catalog has lost of a name: the delete of the known incarnation and the creation
// of the lost one, or a growth.
func (c check) bringBack(ctx context.Context, name meta.StreamName, known knownStream, lost lostStream, marks map[meta.ShardID]mark) error {
	tombstone, err := c.Catalog.Tombstones().Get(ctx, name)
	if unlessUnknown(err) != nil {
		return err
	}
	if tombstone.Covers(lost.incarnation) {
		return nil // The delete has not reached the bucket yet.
	}
	s, err := c.stoppedRows(ctx, lost, marks)
	if err != nil {
		return err
	}
	if known.incarnation == lost.incarnation {
		c.Logger.Warn("adding the shards that the recovered catalog had lost", "stream", name.String())
		return unlessUnknown(c.Catalog.Streams().Regrow(ctx, s.Shards))
	}
	if known.incarnation != 0 { // Only its delete can have freed the name, even if the bucket lacks the tombstone.
		if err := c.repeatDelete(ctx, name, known.incarnation); err != nil {
			return err
		}
	}
	if s.Stream.Incarnation == 0 {
		if name.Internal() {
			return nil // No command could free its name again.
		}
		return c.leaveOut(ctx, catalog.LeftOut{Name: name, Incarnation: lost.incarnation})
	}
	err = c.Catalog.Streams().Recreate(ctx, s)
	if errors.Is(err, meta.ErrExists) { // A restore had left it out, or another stream has its name.
		return c.leaveOut(ctx, catalog.LeftOut{Name: name, Incarnation: lost.incarnation})
	}
	if err != nil {
		return unlessUnknown(err)
	}
	c.Logger.Warn("repeated a creation that the recovered catalog had lost", "stream", name.String())
	return nil
}

// stoppedRows returns rows for a lost stream, with the settings in its archive. The stream's own row is zero if no
// manifest has one. All shards are stopped from the beginning, because another broker may already serve, and
// would find them empty. One without an archive may have records in the log of a broker that starts later.
func (c check) stoppedRows(ctx context.Context, lost lostStream, marks map[meta.ShardID]mark) (s catalog.StreamShards, _ error) {
	reached := map[uint32]Position{}
	var shards uint32
	for _, id := range lost.archived {
		reached[id.Shard] = marks[id].Position
		shards = max(shards, id.Shard+1)
		m, err := c.Store.Newest(ctx, id, marks[id].Lineage, tiering.ManifestID{})
		if unlessUnreadable(err) != nil {
			return s, err
		}
		if m == nil {
			continue
		}
		reached[id.Shard] = Position{marks[id].Lineage, max(marks[id].Epoch, m.Epoch)}
		row, err := catalog.DecodeStream(m.Row)
		if err != nil || row.Incarnation != lost.incarnation {
			continue
		}
		shards = max(shards, row.Shards)
		if row.Updated >= s.Stream.Updated {
			s.Stream = row
		}
	}
	cluster, err := c.Catalog.Cluster(ctx)
	if err != nil {
		return s, err
	}
	s.Stream.Shards = shards
	for n := range shards {
		row := catalog.ShardRow{ID: lost.archived[0], Lineage: cluster.FirstLineage()}
		row.ID.Shard = n
		s.Shards = append(s.Shards, row.Stopped(c.Self, reached[n].Lineage, reached[n].Epoch))
	}
	return s, nil
}

// leaveOut lets an operator decide about a lost stream that cannot be recreated.
func (c check) leaveOut(ctx context.Context, l catalog.LeftOut) error {
	c.Logger.Warn("the recovered catalog lacks an archived stream; see `varve left-out list`", "stream", l.Name.String())
	err := c.Catalog.LeftOutStreams().Add(ctx, []catalog.LeftOut{l})
	if errors.Is(err, meta.ErrExists) {
		return nil // The row of the restore stays.
	}
	return err
}
