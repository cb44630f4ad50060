package recordapi

import (
	"context"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// saveTrim uploads a shard that this broker has trimmed. A confirmed trim is an operator's decision to erase records, so
// like a delete it fails until the bucket has it. Other trims are routine work of applications, and must not depend on the bucket.
func (s Records) saveTrim(ctx context.Context, id meta.ShardID, r TrimRequest) error {
	if !r.Confirm {
		s.core.SaveOccasional(ctx, id)
		return nil
	}
	if !s.core.SaveLedShard(ctx, id) {
		return api.Unrecorded(fmt.Sprintf("shard %d of stream %s is trimmed", id.Shard, id.Stream))
	}
	return nil
}
