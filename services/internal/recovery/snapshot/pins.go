package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// ErrDeleting says that a snapshot could not be read because it is being deleted. The caller
// should list the snapshots again later.
var ErrDeleting = errors.New("the snapshot is being deleted")

// Pins lists the manifests of one incarnation that the given snapshots keep. A snapshot that
// cannot be read is an error, because it may keep any object.
func (s *Service) Pins(ctx context.Context, snapshots []catalog.SnapshotRow, name meta.StreamName, incarnation meta.Incarnation) ([]tiering.Pin, error) {
	var pins []tiering.Pin
	for _, row := range snapshots {
		stream, err := s.findStream(ctx, row.ID, name)
		if err != nil && !s.stillKept(ctx, row.ID) {
			return nil, ErrDeleting
		}
		if err != nil {
			return nil, fmt.Errorf("snapshot %s: %w", row.ID, err)
		}
		for _, shard := range stream.Shards {
			pin := tiering.Pin{Shard: shard.ID, ID: manifestID(shard.Base)}
			if shard.ID.Incarnation == incarnation && !shard.Base.IsZero() && !slices.Contains(pins, pin) {
				pins = append(pins, pin)
			}
		}
	}
	return pins, nil
}

// PartPins lists the manifests that a part of a snapshot names, for [tiering.Fsck].
func PartPins(part []byte) (list []tiering.Pin, err error) {
	e, err := catalog.DecodeExport(part)
	for _, row := range e.Shards {
		if !row.Base.IsZero() {
			list = append(list, tiering.Pin{Shard: row.ID, ID: manifestID(row.Base)})
		}
	}
	return list, err
}

// StreamPins lists the marks that the given snapshots keep of some streams, each once. It reads the parts that
// can hold those streams, and fails as [Service.Pins] does. Without streams, it checks that it can read those of all.
func (s *Service) StreamPins(ctx context.Context, snapshots []catalog.SnapshotRow, streams []meta.StreamName) (map[meta.ShardID][]plan.Pin, error) {
	pins := map[meta.ShardID][]plan.Pin{}
	if len(snapshots) == 0 {
		return pins, nil
	}
	wanted, places := make(map[meta.StreamName]bool, len(streams)), make([]string, len(streams))
	for i, name := range streams {
		wanted[name], places[i] = true, catalog.Place(name)
	}
	slices.Sort(places)
	for _, row := range snapshots {
		err := s.eachShard(ctx, row.ID, places, func(shard *catalog.ShardRow) {
			pin := plan.Pin{ID: pack.MarkID(manifestID(shard.Base)), Next: shard.Base.Next}
			if wanted[shard.ID.Stream] && !shard.Base.IsZero() && !slices.Contains(pins[shard.ID], pin) {
				pins[shard.ID] = append(pins[shard.ID], pin)
			}
		})
		if err != nil && !s.stillKept(ctx, row.ID) {
			return nil, ErrDeleting
		}
		if err != nil {
			return nil, fmt.Errorf("snapshot %s: %w", row.ID, err)
		}
	}
	return pins, nil
}

// mayHold reports whether a part can have a stream with one of the sorted places, or any stream if there are none.
func mayHold(parts []tiering.SnapshotPart, i int, places []string) bool {
	hasStreams := func(i int) bool {
		return i < len(parts) && parts[i].First != "" && parts[i].First != catalog.ProgressPlace
	}
	if !hasStreams(i) || len(places) == 0 {
		return hasStreams(i)
	}
	at, _ := slices.BinarySearch(places, parts[i].First)
	return at < len(places) && (!hasStreams(i+1) || places[at] < parts[i+1].First)
}

// eachShard calls visit with the row of every shard in the parts of a snapshot that may hold the given places.
func (s *Service) eachShard(ctx context.Context, id meta.SnapshotID, places []string, visit func(*catalog.ShardRow)) error {
	wanted := func(parts []tiering.SnapshotPart, i int) bool { return mayHold(parts, i, places) }
	return s.eachPart(ctx, id, wanted, func(part []byte) error {
		shards, err := catalog.ShardsInExport(part)
		for i := range shards {
			visit(&shards[i])
		}
		return err
	})
}

// eachPart reads the wanted parts of a snapshot.
func (s *Service) eachPart(ctx context.Context, id meta.SnapshotID, wanted func([]tiering.SnapshotPart, int) bool, visit func([]byte) error) error {
	snap, err := s.descriptor(ctx, id)
	if err != nil {
		return err
	}
	for i := range snap.Parts {
		if !wanted(snap.Parts, i) {
			continue
		}
		part, err := s.opts.Store.Snapshots().Part(ctx, snap, i)
		if err != nil {
			return s.suspect(ctx, id, err)
		}
		if err := visit(part); err != nil {
			return fmt.Errorf("part %d: %w", i, err)
		}
	}
	return nil
}

// suspect has a snapshot checked if an error says that it has lost an object. It returns the error.
func (s *Service) suspect(ctx context.Context, id meta.SnapshotID, err error) error {
	if errors.Is(err, bucket.ErrNotExist) && s.stillKept(ctx, id) { // The store itself reports corrupt objects.
		_ = s.opts.Catalog.Damage().Note(ctx, catalog.Damage{Object: Folder(id), State: catalog.DamageSuspected})
	}
	return err
}

// stillKept is false only if the catalog says that a snapshot has been deleted.
func (s *Service) stillKept(ctx context.Context, id meta.SnapshotID) bool {
	rows, err := s.opts.Catalog.Snapshots().List(ctx)
	return err != nil || slices.ContainsFunc(rows, func(r catalog.SnapshotRow) bool { return r.ID == id && r.State == catalog.SnapshotKept })
}

// findStream returns a stream's rows in a snapshot. They are zero if the snapshot lacks the stream.
func (s *Service) findStream(ctx context.Context, id meta.SnapshotID, name meta.StreamName) (found catalog.StreamShards, err error) {
	snap, err := s.descriptor(ctx, id)
	if err != nil {
		return found, err
	}
	part, err := s.opts.Store.Snapshots().PartAt(ctx, snap, catalog.Place(name))
	if err == nil && part != nil {
		found, _, err = catalog.FindInExport(part, name)
	}
	return found, s.suspect(ctx, id, err)
}

func (s *Service) descriptor(ctx context.Context, id meta.SnapshotID) (*tiering.Snapshot, error) {
	if snap := s.descriptors.get(id); snap != nil {
		return snap, nil
	}
	snap, err := s.opts.Store.Snapshots().Load(ctx, id)
	if err == nil {
		s.descriptors.put(id, snap)
	}
	return snap, s.suspect(ctx, id, err)
}

// descriptorCache holds the descriptors that have been read. A descriptor never changes.
type descriptorCache struct {
	mu   sync.Mutex
	byID map[meta.SnapshotID]*tiering.Snapshot
}

func (c *descriptorCache) get(id meta.SnapshotID) *tiering.Snapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byID[id]
}

func (c *descriptorCache) put(id meta.SnapshotID, snap *tiering.Snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID == nil {
		c.byID = map[meta.SnapshotID]*tiering.Snapshot{}
	}
	c.byID[id] = snap
}

// retain drops the descriptors of all snapshots that are not live.
func (c *descriptorCache) retain(live map[meta.SnapshotID]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byID, func(id meta.SnapshotID, _ *tiering.Snapshot) bool { return !live[id] })
}

// manifestID returns the id of the manifest that a base names.
func manifestID(b catalog.Base) tiering.ManifestID {
	return tiering.ManifestID{Lineage: b.Lineage, Mark: b.Mark}
}

// baseOf returns the base with which a shard continues from a manifest.
func baseOf(m *tiering.Manifest) catalog.Base {
	return catalog.Base{Through: m.ArchivedEnd - 1, Lineage: m.Lineage, Mark: m.Mark, Next: m.NextOffset}
}
