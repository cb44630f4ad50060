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
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// original is a stream in a snapshot, with what an undelete copies of it.
type original struct {
	catalog.StreamShards
	manifests []*tiering.Manifest  // nil for a shard without one
	sizes     []int64              // of each shard's records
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
	n := len(rows.Shards)
	o := &original{StreamShards: rows, manifests: make([]*tiering.Manifest, n), sizes: make([]int64, n), letters: map[string]*original{}}
	if err := s.forShards(ctx, n, nil, func(i int) error {
		shard := rows.Shards[i]
		if shard.Base.IsZero() {
			return nil
		}
		m, err := s.opts.Store.LoadManifest(ctx, shard.ID, manifestID(shard.Base))
		if earlier, moved := progress[shard.ID]; err == nil && moved {
			m.State, err = replica.RewindEncoded(m.State, earlier)
		}
		if err == nil {
			m.State, err = replica.DetachEncoded(m.State)
		}
		if err == nil {
			m.State, err = replica.PauseQueuesEncoded(m.State, s.opts.Catalog.Enabled(catalog.FeatureSafeDefaults))
		}
		if err != nil {
			return err
		}
		o.manifests[i] = m
		for run, err := range s.opts.Store.Runs(ctx, m, m.StartOffset) {
			if err != nil {
				return err
			}
			o.sizes[i] += run.Size
		}
		return nil
	}); err != nil {
		return nil, err
	}
	for _, size := range o.sizes {
		o.bytes += uint64(size)
	}
	return o, nil
}

// forShards calls do for the shards 0 to n-1, as many at once as the store has memory for, until a call fails.
// It lets running calls finish, because a cancelled upload could still arrive after a purge. Memory may be nil.
func (s *Service) forShards(ctx context.Context, n int, memory func(i int) int64, do func(i int) error) error {
	numbers := func(yield func(int) bool) {
		for i := 0; i < n && yield(i); i++ {
		}
	}
	for _, err := range tiering.Scan(ctx, s.opts.Store, numbers, memory, func(_ context.Context, i int) (int, error) { return i, do(i) }) {
		if err != nil {
			return err
		}
	}
	return nil
}

// copyMemory is about how much the copy of a shard holds, apart from its read-ahead: buffers, and two segments of
// formerly packed records.
func (o *original) copyMemory(shard int) int64 { return 512<<10 + min(o.sizes[shard], 16<<20) }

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

// ancestors returns those of a copy that is made at a time.
func (o *original) ancestors(now meta.Micros) (catalog.Ancestors, error) {
	until := now // A dead letter may be of a record that is newer than the snapshot of its shard.
	for _, m := range o.manifests {
		if m == nil {
			continue
		}
		state, err := replica.DecodeState(m.State)
		if err != nil {
			return nil, err
		}
		until = max(until, state.LastTime()+1)
	}
	return o.Stream.Config.Ancestors.With(o.Stream, until), nil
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
	store, err := tiering.New(tiering.Options{Bucket: discarding{s.opts.Store.Bucket()}, Cluster: meta.ClusterID{1}, CacheBytes: 64 << 20})
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }()
	for _, stream := range append(slices.Collect(maps.Values(o.letters)), o) {
		if err := s.forShards(ctx, len(stream.manifests), stream.copyMemory, func(i int) (err error) {
			if m := stream.manifests[i]; m != nil {
				_, err = store.Transplant(ctx, m, tiering.Transplant{To: meta.ShardID{Stream: as, Incarnation: math.MaxInt64}, Lineage: m.Lineage})
			}
			return err
		}); err != nil {
			return err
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
