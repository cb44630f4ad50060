package recordapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// CheckLineage is for a writer that is about to append at an expected offset. It fails with
// [api.ClassRewound] if the offset of the given lineage is no longer part of the shard, and returns the
// shard's current lineage otherwise.
func (s Records) CheckLineage(ctx context.Context, by api.Caller, r api.ShardRef, lineage meta.Lineage, at meta.Offset) (meta.Lineage, error) {
	t, id, err := s.core.FindShard(ctx, by, access.Append, r)
	if err != nil {
		return 0, err
	}
	current, err := s.core.RequireLineage(ctx, id, lineage, at)
	return current, t.Explain(err)
}
