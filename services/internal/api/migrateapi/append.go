package migrateapi

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/storage/ingest"
)

type (
	// Chunk is a range of a partition.
	Chunk = ingest.Chunk
	// Progress is how far a shard is copied.
	Progress = catalog.ShardCopy
)

// Appended is the result of [Copies.Append].
type Appended struct {
	// Progress is the shard's, also if the chunk was not stored.
	Progress Progress
	// Stored is false if the chunk does not continue the shard. Another request has then come first.
	Stored bool
	// Ended says that the copy has stopped or is promoted. The other fields are then zero.
	Ended bool
}

// Append stores a chunk if it continues the shard.
func (s Copies) Append(ctx context.Context, by api.Caller, ref api.ShardRef, c Chunk) (Appended, error) {
	name, want, err := s.authorizeCopy(ctx, by, ref.Stream)
	if err != nil {
		return Appended{}, err
	}
	access.OnlyReads(ctx) // Like other appends, it is left out of the audit log.
	stream, row, err := s.readShard(ctx, name, want, ref.Shard)
	if err != nil {
		return Appended{}, err
	}
	if !takesChunks(stream, row) {
		return Appended{Ended: true}, nil
	}
	if row.Copy.Next != c.First {
		return Appended{Progress: *row.Copy}, nil
	}
	if len(c.Batches) > 0 {
		if err := s.core.ChargeIn(ctx, by, name.Namespace, len(c.Batches)); err != nil {
			return Appended{}, err
		}
	}
	progress, err := s.ingest.Append(ctx, stream, row, c)
	if errors.Is(err, meta.ErrCorrupt) { // Old manifests are deleted after the promotion, so a late request may miss one.
		if _, now, _ := s.readShard(ctx, name, want, ref.Shard); now.Revision != row.Revision {
			return Appended{}, meta.Errorf(meta.ErrConflict, "shard %s has changed during the request: try again", row.ID)
		}
	}
	if err != nil {
		return Appended{}, api.NameDeleted(name, want, err)
	}
	return Appended{Progress: progress, Stored: true}, nil
}

// takesChunks reports whether a shard is being copied. The shard's row may be the newer of the two.
func takesChunks(stream catalog.StreamRow, row catalog.ShardRow) bool {
	m := stream.Config.Migration
	return m.Copying() && m.Stopped == "" && row.Copy != nil && row.Base.IsZero()
}

func (s Copies) readShard(ctx context.Context, name meta.StreamName, want meta.Incarnation, shard uint32) (catalog.StreamRow, catalog.ShardRow, error) {
	stream, err := s.core.Catalog.Stream(ctx, name)
	if err != nil {
		return stream, catalog.ShardRow{}, api.NameDeleted(name, want, err)
	}
	if err := checkIncarnation(stream, want); err != nil {
		return stream, catalog.ShardRow{}, err
	}
	if shard >= stream.Shards {
		return stream, catalog.ShardRow{}, meta.Errorf(meta.ErrNotFound, "stream %s has no shard %d", name, shard)
	}
	row, err := s.core.Catalog.Shard(ctx, stream.Shard(shard))
	return stream, row, api.NameDeleted(name, stream.Incarnation, err)
}
