package planner

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// CopyFolder exists only in the target of a backup copy.
const CopyFolder = "copies/"

// MaxCopyNote bounds an object in [CopyFolder], in bytes.
const MaxCopyNote = 16 << 10

// CopySource is the part of such an object that a restore reads.
type CopySource struct {
	Source string `json:"source,omitempty"` // the URL of the cluster's own bucket
}

// CopyID returns the id under which the backup copies of a cluster claim their buckets. No broker has it.
func CopyID(cluster meta.ClusterID) (id meta.ClusterID) {
	sum := sha256.Sum256([]byte("varve backup copy " + cluster.String()))
	copy(id[:], sum[:])
	return id
}

// Source is what a bucket says about its cluster as a whole.
type Source struct {
	Claims    []tiering.Claim
	Snapshots []*tiering.Snapshot // those with a readable descriptor, oldest first
	// Unreadable has the error of each other snapshot. Its descriptor is missing or corrupt.
	Unreadable map[meta.SnapshotID]error
	Journal    *journal.Contents // without the rows of single streams

	// Level and Features are what a program must know to continue from the bucket.
	Level    uint16
	Features []string
}

// ReadSource reads the claims, the descriptors of the snapshots, and the journal below a generation.
func ReadSource(ctx context.Context, store *tiering.Store, below uint32) (Source, error) {
	j, err := journal.Verify(ctx, journal.In(store.Bucket()), below)
	if err != nil {
		return Source{}, err
	}
	return sourceWith(ctx, store, j)
}

func sourceWith(ctx context.Context, store *tiering.Store, j *journal.Contents) (s Source, err error) {
	s.Journal = j
	if s.Claims, err = store.Ownership().Claims(ctx); err != nil {
		return s, err
	}
	s.Level, s.Features = max(1, s.Journal.Cluster.Level), s.Journal.Features
	for _, c := range s.Claims {
		s.Level = max(s.Level, c.Level)
	}
	err = s.readSnapshots(ctx, store)
	if n := len(s.Snapshots); n > 0 {
		s.Features = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Features, s.Snapshots[n-1].Features))))
	}
	if err != nil || slices.Contains(s.Features, catalog.FeatureDeletedNames) {
		return s, err
	}
	files, err := tiering.ListTombstoneFiles(ctx, store)
	if len(files) > 0 { // Nothing else is left that names their feature.
		implied := []string{catalog.FeatureRecovery, catalog.FeatureHistory, catalog.FeatureDeletedNames}
		s.Features = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Features, implied))))
		s.Level = max(s.Level, catalog.KnownFeatures()[catalog.FeatureDeletedNames])
	}
	return s, err
}

// readSnapshots adds the snapshots that a listing shows to those that are known.
func (s *Source) readSnapshots(ctx context.Context, store *tiering.Store) error {
	ids, err := store.Snapshots().IDs(ctx)
	if err != nil {
		return err
	}
	s.Unreadable = map[meta.SnapshotID]error{}
	ids = slices.DeleteFunc(ids, func(id meta.SnapshotID) bool {
		return slices.ContainsFunc(s.Snapshots, func(known *tiering.Snapshot) bool { return known.ID == id })
	})
	i := 0
	for snap, err := range tiering.Scan(ctx, store, slices.Values(ids), nil, store.Snapshots().Load) {
		switch {
		case err == nil:
			s.Snapshots, s.Level = append(s.Snapshots, snap), max(s.Level, snap.Level)
		case damaged(err):
			s.Unreadable[ids[i]] = err
		default:
			return err
		}
		i++
	}
	return nil
}

// Supported fails if a program with the given features could not have been a broker of the cluster.
func (s *Source) Supported(known map[string]uint16) error {
	if most := catalog.Most(known); s.Level > most {
		return meta.Errorf(meta.ErrFormatLevel, "the bucket has format level %d, but this program supports levels up to %d: restore with a later release", s.Level, most)
	}
	for _, name := range s.Features {
		if _, ok := known[name]; !ok {
			return meta.Errorf(meta.ErrFormatLevel, "the old cluster had finalized feature %s, which this program does not implement: restore with a release that does", name)
		}
	}
	return nil
}

// Find returns the snapshot with a short or a full id.
func (s *Source) Find(id string) (*tiering.Snapshot, error) {
	var ids []string
	for _, snap := range s.Snapshots {
		if snap.ID.Is(id) {
			return snap, nil
		}
		ids = append(ids, snap.ID.String())
	}
	for other, err := range s.Unreadable {
		if other.Is(id) && errors.Is(err, meta.ErrCorrupt) {
			return nil, errDamagedSnapshot(other, err)
		}
	}
	if len(ids) == 0 {
		return nil, meta.Errorf(meta.ErrNotFound, "there is no snapshot %s in the bucket, which has no snapshots: restore without --snapshot", id)
	}
	return nil, meta.Errorf(meta.ErrNotFound, "there is no snapshot %s in the bucket: choose one of %s", id, strings.Join(ids, ", "))
}

func errDamagedSnapshot(id meta.SnapshotID, cause error) error {
	return meta.Errorf(meta.ErrCorrupt, "snapshot %s is damaged: choose another one, or leave out --snapshot: %v", id, cause)
}

// eachPart passes on the rows of each part of a snapshot.
func eachPart(ctx context.Context, store *tiering.Store, snap *tiering.Snapshot, visit func(catalog.Export)) error {
	for i := range snap.Parts {
		fresh := tiering.NewSalvager(store) // A cache would keep every part.
		data, err := fresh.Store().Snapshots().Part(ctx, snap, i)
		fresh.Close()
		if err != nil {
			return err
		}
		e, err := catalog.DecodeExport(data)
		if err != nil {
			return fmt.Errorf("part %d of snapshot %s: %w", i, snap.ID, err)
		}
		visit(e)
	}
	return nil
}

// damaged reports whether an error says that an object is missing or corrupt.
func damaged(err error) bool {
	return errors.Is(err, bucket.ErrNotExist) || errors.Is(err, meta.ErrCorrupt)
}
