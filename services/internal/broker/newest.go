package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// newestManifest is [tiering.Store.Newest], but does not depend on the listing for the manifests
// that the row's base and this broker's replica name. It asks for those by key if they are newer.
func (b *Broker) newestManifest(ctx context.Context, id meta.ShardID, lineage meta.Lineage, base tiering.ManifestID) (*tiering.Manifest, error) {
	listed, err := b.opts.Store.Newest(ctx, id, lineage, base)
	if err != nil && !errors.Is(err, bucket.ErrNotExist) {
		return nil, err
	}
	var known []tiering.ManifestID // newest first
	b.mu.RLock()
	s := b.find(id)
	b.mu.RUnlock()
	if s != nil {
		s.mu.Lock()
		if written, _ := s.durable.WrittenManifest(); s.durable.Lineage() == lineage {
			known = append(known, tiering.ManifestID{Lineage: lineage, Mark: s.durable.LastMark()}, tiering.ManifestID{Lineage: lineage, Mark: written})
		}
		s.mu.Unlock()
	}
	var tried tiering.ManifestID
	for _, k := range append(known, base) {
		if k.Mark == 0 || k == tried || listed != nil && !precedes(listed.ID(), k) {
			continue
		}
		if m, err := b.opts.Store.LoadManifest(ctx, id, k); !errors.Is(err, bucket.ErrNotExist) {
			return m, err
		}
		tried = k
	}
	return listed, err
}

// completeArchive returns the shard's newest manifest, or an error if that lacks records which
// the log knows to be archived. A lineage that began from such a manifest would never look for
// the right one, so only an operator may begin it.
func (s *shard) completeArchive(ctx context.Context, row catalog.ShardRow) (*tiering.Manifest, error) {
	m, err := s.b.newest(ctx, row)
	s.mu.Lock()
	mark, next := s.durable.WrittenManifest()
	own := s.durable.Lineage() == row.Lineage
	s.mu.Unlock()
	if err != nil || !own || next == 0 || m != nil && m.NextOffset >= next {
		return m, err
	}
	return nil, meta.Errorf(meta.ErrCorrupt, "shard %s: manifest %s is missing from the bucket: put it back, or go on without it by `varve shard abandon` and `varve stream repair %s`",
		s.id, tiering.ManifestKey(s.id, tiering.ManifestID{Lineage: row.Lineage, Mark: mark}), s.id.Stream)
}
