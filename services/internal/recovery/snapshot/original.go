package snapshot

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/transaction/participant"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// original is a stream in a snapshot, with what an undelete copies of it.
type original struct {
	catalog.StreamShards
	manifests []*tiering.Manifest  // nil for a shard without one
	letters   map[string]*original // the dead letters of its queues, by group
	bytes     uint64               // of all records, including the letters
}

// loadOriginal reads the manifests of a stream in a snapshot, and those of its dead letters.
func (s *Service) loadOriginal(ctx context.Context, id meta.SnapshotID, rows catalog.StreamShards) (*original, error) {
	progress, err := s.readProgress(ctx, id)
	if err != nil {
		return nil, err
	}
	o, err := s.loadManifests(ctx, rows, progress)
	if err != nil {
		return nil, err
	}
	groups, err := o.queues()
	if err != nil {
		return nil, err
	}
	for _, group := range groups {
		letters, err := s.findStream(ctx, id, meta.DeadLetterStream(rows.Stream.Name, rows.Stream.Incarnation, group))
		if err == nil && letters.Stream.Incarnation == 0 {
			continue
		}
		if err == nil {
			o.letters[group], err = s.loadManifests(ctx, letters, progress)
		}
		if err != nil {
			return nil, fmt.Errorf("the dead letters of queue %s: %w", group, err)
		}
		o.bytes += o.letters[group].bytes
	}
	return o, nil
}

func (s *Service) loadManifests(ctx context.Context, rows catalog.StreamShards, progress map[meta.ShardID][]byte) (*original, error) {
	o := &original{StreamShards: rows, manifests: make([]*tiering.Manifest, len(rows.Shards)), letters: map[string]*original{}}
	for i, shard := range rows.Shards {
		if shard.Base.IsZero() {
			continue
		}
		m, err := s.opts.Store.LoadManifest(ctx, shard.ID, manifestID(shard.Base))
		if earlier, moved := progress[shard.ID]; err == nil && moved {
			m.State, err = replica.RewindEncoded(m.State, earlier)
		}
		if err == nil {
			m.State, err = replica.DetachEncoded(m.State)
		}
		if err != nil {
			return nil, err
		}
		o.manifests[i] = m
		for run, err := range s.opts.Store.Runs(ctx, m, m.StartOffset) {
			if err != nil {
				return nil, err
			}
			o.bytes += uint64(run.Size)
		}
	}
	return o, nil
}

// queues returns the groups that are queues in any shard. Aborted ranges are copied like their dead letters.
func (o *original) queues() (groups []string, _ error) {
	for _, m := range o.manifests {
		if m == nil {
			continue
		}
		state, err := replica.DecodeState(m.State)
		if err != nil {
			return nil, err
		}
		if state.Transactions().HasChunks() {
			groups = append(groups, participant.ChunkOwner)
		}
		for _, p := range state.Positions("") {
			if p.Queue != nil {
				groups = append(groups, p.Group)
			}
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups), nil
}

// closed reports whether the copy is closed. A shard that the snapshot could not reach may lack its close.
func (o *original) closed() bool {
	return o.Stream.Config.Closed &&
		!slices.ContainsFunc(o.manifests, func(m *tiering.Manifest) bool { return m == nil || !replica.EncodesClosed(m.State) })
}

// refuseIncomplete fails if a snapshot could not reach a shard of a stream or of its dead letters.
func (s *Service) refuseIncomplete(ctx context.Context, id meta.SnapshotID, name meta.StreamName) error {
	snap, err := s.descriptor(ctx, id)
	if err != nil {
		return err
	}
	for _, m := range snap.Missing {
		if m.Shard.Stream == name || m.Shard.Stream.BelongsTo(name) {
			return meta.Invalidf("snapshot %s may lack records of shard %s: choose another snapshot, or another name with --as", id, m.Shard)
		}
	}
	return nil
}

// rehearse copies an original into a bucket that keeps nothing, and checks that the real one takes writes.
func (s *Service) rehearse(ctx context.Context, o *original, as meta.StreamName) error {
	store, err := tiering.New(tiering.Options{Bucket: discarding{s.opts.Store.Bucket()}, Cluster: meta.ClusterID{1}, CacheBytes: 32 << 20})
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }()
	for _, stream := range append(slices.Collect(maps.Values(o.letters)), o) {
		for _, m := range stream.manifests {
			if m == nil {
				continue
			}
			to := meta.ShardID{Stream: as, Incarnation: math.MaxInt64}
			if _, err := store.Transplant(ctx, m, tiering.Transplant{To: to, Lineage: m.Lineage}); err != nil {
				return err
			}
		}
	}
	return s.opts.Store.ProbeWrites(ctx)
}

// discarding is a bucket whose uploads go nowhere.
type discarding struct{ bucket.Bucket }

func (discarding) Put(_ context.Context, key string, body bucket.Body, _ bucket.PutOptions) (bucket.Info, error) {
	sum := crc.New()
	size, err := io.Copy(sum, body.Reader())
	return bucket.Info{Key: key, Size: size, CRC32C: sum.Sum32(), Checked: true}, err
}
