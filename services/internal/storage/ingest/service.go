package ingest

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// bucketTimeout bounds the writes of one call, which would otherwise outlast an outage of the bucket.
const bucketTimeout = time.Minute

// Options configure a [Service]. All fields are required.
type Options struct {
	Catalog *catalog.Catalog
	Store   *tiering.Store
	// SaveJournal writes the catalog's changes to the bucket, and reports whether it has succeeded.
	SaveJournal func(context.Context) bool
	Now         func() time.Time
}

// Service is one broker's part in all copies. It is safe for concurrent use.
type Service struct {
	opts       Options
	migrations catalog.Migrations
	codec      batch.Codec
}

// New returns a service.
func New(o Options) *Service {
	return &Service{opts: o, migrations: o.Catalog.Migrations()}
}

// saveJournal fails unless the bucket has all changes of the catalog so far.
func (s *Service) saveJournal(ctx context.Context, name meta.StreamName) error {
	if !s.opts.SaveJournal(ctx) {
		return meta.Errorf(meta.ErrUnavailable, "the state of stream %s could not be written to the journal in the bucket: try again", name)
	}
	return nil
}

// publish stores the manifest that ends with the segment in a shard's row, and returns it. That is nil without a segment.
func (s *Service) publish(ctx context.Context, stream catalog.StreamRow, row catalog.ShardRow) (*tiering.Manifest, error) {
	segment := meta.SegmentRef(row.Copy.Segment)
	if segment.Key == "" {
		return nil, nil
	}
	var parent *tiering.Manifest
	start := segment.FirstOffset
	if row.Copy.Parent != 0 {
		var err error
		if parent, err = s.opts.Store.LoadStored(ctx, row.ID, tiering.ManifestID{Lineage: row.Lineage, Mark: row.Copy.Parent}); err != nil {
			return nil, explainMissing(row.ID, err)
		}
		if parent.NextOffset == segment.FirstOffset { // Otherwise the source has deleted all earlier records.
			start = parent.StartOffset
		}
	}
	return s.put(ctx, parent, tiering.FilledMark{
		Shard: row.ID, Lineage: row.Lineage, Mark: segment.NextLSN, Segment: &segment,
		Offsets: tiering.OffsetRange{First: start, Next: segment.NextOffset},
		Row:     catalog.EncodeStream(constantRow(stream, row.ID.Shard)),
		State:   replica.CopiedState(segment.NextLSN, start, segment.NextOffset, segment.LastTime, nil).Encode(),
	})
}

// explainMissing keeps a lost manifest from being reported as a stream that does not exist.
func explainMissing(id meta.ShardID, err error) error {
	if errors.Is(err, meta.ErrNotFound) {
		return meta.Errorf(meta.ErrCorrupt, "the copy of shard %s has lost a manifest: delete the stream, and copy it again: %v", id, err)
	}
	return err
}

// constantRow returns the part of a copy's row that never changes, for the manifests before the promotion.
func constantRow(stream catalog.StreamRow, shard uint32) catalog.StreamRow {
	return catalog.StreamRow{
		Name: stream.Name, Incarnation: stream.Incarnation, Shards: shard + 1, Created: stream.Created,
		Config: catalog.StreamConfig{CompactionChanged: true, Migration: catalog.MigrationConfig{Source: stream.Config.Migration.Source}},
	}
}

func (s *Service) put(ctx context.Context, parent *tiering.Manifest, mark tiering.FilledMark) (*tiering.Manifest, error) {
	step, err := tiering.NextFilled(parent, mark)
	if err != nil {
		return nil, err
	}
	return step.Manifest, s.opts.Store.PutManifest(ctx, step)
}

// purgeIfDeleted follows a failed write. The stream may have been deleted and purged before the last object was stored.
func (s *Service) purgeIfDeleted(ctx context.Context, stream catalog.StreamRow) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), bucketTimeout)
	defer cancel()
	if _, err := s.opts.Catalog.Shard(ctx, stream.Shard(0)); errors.Is(err, meta.ErrNotFound) {
		// After a failure, the repeated listings of the first purge remain.
		_ = s.opts.Catalog.Purges().Again(ctx, []meta.Tombstone{{Stream: stream.Name, Through: stream.Incarnation}})
	}
}

// explainTimeout turns the end of [bucketTimeout] into an error on which the client tries again.
func explainTimeout(ctx context.Context, name meta.StreamName, err error) error {
	if err != nil && errors.Is(context.Cause(ctx), errBucketTimeout) {
		return meta.Errorf(meta.ErrUnavailable, "stream %s could not be written to the bucket within %v: %v", name, bucketTimeout, err)
	}
	return err
}

var errBucketTimeout = errors.New("the bucket does not answer")
