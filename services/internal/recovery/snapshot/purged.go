package snapshot

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

var errPurged = errors.New("a purge is permanent, and also applies to snapshots")

// refusePurged returns an error that wraps errPurged if a stream in a snapshot has been purged.
// Its records may still be readable, because the bucket is cleaned in the background.
func (s *Service) refusePurged(ctx context.Context, source catalog.StreamShards) error {
	stream := source.Stream
	open, purged, err := s.opts.Catalog.Purges().State(ctx, stream.Name, stream.Incarnation)
	if err == nil && !purged {
		var through meta.Incarnation
		through, err = s.opts.Catalog.PurgedNames().Through(ctx, stream.Name)
		purged = stream.Incarnation <= through
	}
	if err == nil && !open && !purged {
		purged, err = s.purgeFinished(ctx, source)
	}
	if err == nil && purged {
		return meta.Errorf(meta.ErrNotFound, "stream %s, incarnation %d, was purged and cannot be undeleted: %w", stream.Name, stream.Incarnation, errPurged)
	}
	return err
}

// purgeFinished recognizes a purge of which the catalog has no record left: the stream is deleted,
// and a manifest that the snapshot names is gone. A plain delete keeps that manifest.
func (s *Service) purgeFinished(ctx context.Context, source catalog.StreamShards) (bool, error) {
	i := slices.IndexFunc(source.Shards, func(row catalog.ShardRow) bool { return !row.Base.IsZero() })
	if i < 0 {
		return false, nil
	}
	_, err := s.opts.Catalog.Shard(ctx, source.Shards[i].ID)
	if !errors.Is(err, meta.ErrNotFound) {
		return false, err
	} else if !errors.Is(err, meta.ErrDeleted) {
		return false, nil
	}
	_, err = s.opts.Store.LoadManifest(ctx, source.Shards[i].ID, manifestID(source.Shards[i].Base))
	if errors.Is(err, meta.ErrNotFound) {
		return true, nil
	}
	return false, err
}

// discard deletes an incomplete copy, unless any shard is open: that one may have taken new records.
func (s *Service) discard(ctx context.Context, target catalog.StreamRow) error {
	shards, err := s.opts.Catalog.Shards().Of(ctx, target)
	if err == nil && !slices.ContainsFunc(shards, func(row catalog.ShardRow) bool { return row.State != catalog.ShardFilling }) {
		err = s.opts.Host.DeleteStream(ctx, target.Name, target.Incarnation)
	}
	if errors.Is(err, meta.ErrNotFound) {
		return nil
	}
	return err
}
