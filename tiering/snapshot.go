package tiering

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
)

// Snapshot is what a snapshot's descriptor says. The catalog's rows lie in parts, in the
// order of their streams; to this package they are opaque.
type Snapshot struct {
	ID       meta.SnapshotID
	Cluster  meta.ClusterID
	Created  meta.Micros
	Level    uint16   // format level of the cluster
	Revision int64    // of its catalog
	Features []string // that it had finalized
	// Scheduled: it was taken by itself, and is deleted so.
	Scheduled bool
	Streams   uint64
	Shards    uint64
	Parts     []SnapshotPart
	Missing   []MissingShard // that were not captured in full
	NotAtomic bool           // it may hold only a part of some transactions
}

// SnapshotPart is one object of a snapshot, of at most [MaxPart] bytes.
type SnapshotPart struct {
	Size  int64  `json:"size"`
	CRC   uint32 `json:"crc32c"`
	First string `json:"first,omitempty"` // place of its first stream; "" where it has none
}

// MissingShard says why a snapshot may lack a shard's newest records.
type MissingShard struct {
	Shard meta.ShardID
	Why   string
}

// MaxPart bounds a snapshot's part.
const MaxPart = 8 << 20

type snapshotText struct {
	ID        string         `json:"id"`
	Cluster   string         `json:"cluster"`
	Created   meta.Micros    `json:"created"`
	Level     uint16         `json:"level"`
	Revision  int64          `json:"revision"`
	Features  []string       `json:"features,omitempty"`
	Scheduled bool           `json:"scheduled,omitempty"`
	Streams   uint64         `json:"streams"`
	Shards    uint64         `json:"shards"`
	Parts     []SnapshotPart `json:"parts"`
	Missing   []missingText  `json:"missing,omitempty"`
	NotAtomic bool           `json:"not_atomic,omitempty"`
}

type missingText struct {
	Shard shardText `json:"shard"`
	Why   string    `json:"why"`
}

func (s *Snapshot) encode() ([]byte, error) {
	t := snapshotText{s.ID.Key(), s.Cluster.String(), s.Created, s.Level, s.Revision, s.Features, s.Scheduled, s.Streams, s.Shards, s.Parts, nil, s.NotAtomic}
	for _, m := range s.Missing {
		t.Missing = append(t.Missing, missingText{spellShard(m.Shard), m.Why})
	}
	return encodeDocument(snapshotMagic, &t)
}

func decodeSnapshot(b []byte) (*Snapshot, error) {
	var t snapshotText
	if err := decodeDocument(snapshotMagic, b, &t); err != nil {
		return nil, err
	}
	id, e1 := meta.ParseSnapshotKey(t.ID)
	cluster, e2 := meta.ParseClusterID(t.Cluster)
	if e1 != nil || e2 != nil || !slices.IsSortedFunc(t.Parts, func(a, b SnapshotPart) int { return strings.Compare(a.First, b.First) }) {
		return nil, meta.Errorf(meta.ErrCorrupt, "snapshot %.60q of cluster %.40q with %d parts", t.ID, t.Cluster, len(t.Parts))
	}
	s := &Snapshot{id, cluster, t.Created, t.Level, t.Revision, t.Features, t.Scheduled, t.Streams, t.Shards, t.Parts, nil, t.NotAtomic}
	for _, m := range t.Missing {
		s.Missing = append(s.Missing, MissingShard{m.Shard.id(), m.Why})
	}
	return s, nil
}

// Snapshots writes, reads and deletes the objects of snapshots. It is safe for concurrent use.
type Snapshots struct {
	store *Store
}

// PutPart stores the next part of a snapshot that is being taken. First is the place of
// its first stream. It tries until ctx ends.
func (s *Snapshots) PutPart(ctx context.Context, snap *Snapshot, data []byte, first string) error {
	if len(data) > MaxPart {
		return meta.Invalidf("part %d of snapshot %s has %d bytes: at most %d", len(snap.Parts), snap.ID, len(data), MaxPart)
	}
	if err := s.store.client.PutSmall(ctx, partKey(snap.ID, len(snap.Parts)), data); err != nil {
		return err
	}
	snap.Parts = append(snap.Parts, SnapshotPart{int64(len(data)), partSum(data), first})
	return nil
}

// partSum is the checksum of a part without its last four bytes. Those are its own
// checksum, and with them the sum of any part would be the same number.
func partSum(b []byte) uint32 { return crc.Sum(b[:max(0, len(b)-4)]) }

// Put stores the descriptor, behind all parts: only with it there is a snapshot.
func (s *Snapshots) Put(ctx context.Context, snap *Snapshot) error {
	b, err := snap.encode()
	if err != nil {
		return err
	}
	return s.store.client.PutSmall(ctx, descriptorKey(snap.ID), b)
}

// Load reads a descriptor. A missing one is a [bucket.ErrNotExist].
func (s *Snapshots) Load(ctx context.Context, id meta.SnapshotID) (*Snapshot, error) {
	key := descriptorKey(id)
	b, err := s.store.client.load(ctx, key)
	if err != nil {
		return nil, err
	}
	snap, err := decodeSnapshot(b)
	if err == nil && snap.ID != id {
		err = meta.Errorf(meta.ErrCorrupt, "it is the descriptor of snapshot %s", snap.ID.Key())
	}
	if err != nil {
		return nil, s.store.client.damaged(&DamagedError{Key: key, Len: int64(len(b)), Err: err})
	}
	return snap, nil
}

// IDs lists the snapshots of which the prefix holds anything, whole or not, oldest
// first.
func (s *Snapshots) IDs(ctx context.Context) ([]meta.SnapshotID, error) {
	var ids []meta.SnapshotID
	for info, err := range s.store.bucket.List(ctx, snapshotFolder, "") {
		if err != nil {
			return nil, err
		}
		folder, _, _ := strings.Cut(strings.TrimPrefix(info.Key, snapshotFolder), "/")
		if id, err := meta.ParseSnapshotKey(folder); err == nil && (len(ids) == 0 || ids[len(ids)-1] != id) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, meta.SnapshotID.Compare) // Folders are listed in no fixed order.
	return ids, nil
}

// LoadAll reads the descriptors of all snapshots in the prefix, oldest first.
func (s *Snapshots) LoadAll(ctx context.Context) ([]*Snapshot, error) {
	ids, err := s.IDs(ctx)
	if err != nil {
		return nil, err
	}
	var all []*Snapshot
	for snap, err := range Scan(ctx, s.store, slices.Values(ids), nil, s.Load) {
		if missing(err) {
			continue // being taken or deleted
		}
		if err != nil {
			return nil, err
		}
		all = append(all, snap)
	}
	return all, nil
}

// Part reads one part, verified.
func (s *Snapshots) Part(ctx context.Context, snap *Snapshot, i int) ([]byte, error) {
	p, key := snap.Parts[i], partKey(snap.ID, i)
	cached := download.CacheKey{Object: key, At: 0}
	got, _, err := s.store.cache.Get(ctx, cached, func(ctx context.Context) (download.Piece, error) {
		b, err := s.store.downloads.Fetch(ctx, key, cached, p.Size, func(b []byte) error {
			if got := partSum(b); got != p.CRC {
				return meta.Errorf(meta.ErrCorrupt, "snapshot part: checksum mismatch: got %08x, want %08x", got, p.CRC)
			}
			return nil
		})
		return download.Piece{Bytes: b}, s.store.client.name(err, &meta.SegmentRef{Key: key}, 0, p.Size, 0, 0)
	})
	return got.Bytes, err
}

// PartAt reads the part in which a stream of that place stands, if any does; nil when
// none can.
func (s *Snapshots) PartAt(ctx context.Context, snap *Snapshot, place string) ([]byte, error) {
	i, found := slices.BinarySearchFunc(snap.Parts, place, func(p SnapshotPart, place string) int { return strings.Compare(p.First, place) })
	if !found {
		i--
	}
	if i < 0 || snap.Parts[i].First == "" {
		return nil, nil
	}
	return s.Part(ctx, snap, i)
}

// Hide removes a snapshot's descriptor, so that nobody restores it any more.
func (s *Snapshots) Hide(ctx context.Context, id meta.SnapshotID) error {
	return s.removeAll(ctx, []string{descriptorKey(id)})
}

// LooseParts reads the parts of a snapshot whose descriptor may be gone. They vouch for
// themselves. A pair with an error is the last.
func (s *Snapshots) LooseParts(ctx context.Context, id meta.SnapshotID) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for info, err := range s.objects(ctx, id) {
			var b []byte
			if err == nil && strings.HasSuffix(info.Key, partSuffix) {
				b, err = s.store.client.load(ctx, info.Key)
			}
			if (b != nil || err != nil) && (!yield(b, err) || err != nil) {
				return
			}
		}
	}
}

// Remove removes what is left of a snapshot.
func (s *Snapshots) Remove(ctx context.Context, id meta.SnapshotID) error {
	var keys []string
	for info, err := range s.objects(ctx, id) {
		if err != nil {
			return err
		}
		keys = append(keys, info.Key)
	}
	return s.removeAll(ctx, keys)
}

func (s *Snapshots) removeAll(ctx context.Context, keys []string) error {
	_, failed, err := s.store.remove(ctx, keys)
	if err == nil && failed > 0 {
		err = meta.Errorf(meta.ErrUnavailable, "%d objects below %s could not be deleted", failed, s.store.bucket.Location())
	}
	return err
}

// objects yields a snapshot's objects. Parts are numbered without gaps, so those that
// the listing omits are found by name. A pair with an error is the last.
func (s *Snapshots) objects(ctx context.Context, id meta.SnapshotID) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		listed := map[string]bool{}
		for info, err := range s.store.bucket.List(ctx, snapshotFolder+id.Key()+"/", "") {
			if !yield(info, err) || err != nil {
				return
			}
			listed[info.Key] = true
		}
		for n := 0; ; n++ {
			key := partKey(id, n)
			if listed[key] {
				continue
			}
			_, err := s.store.bucket.Head(ctx, key)
			if missing(err) || !yield(bucket.Info{Key: key}, err) || err != nil {
				return
			}
		}
	}
}
