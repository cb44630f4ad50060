package recordapi

import (
	"context"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// saveTrim uploads a shard that this broker has trimmed. A confirmed trim is an operator's decision to erase records, so
// like a delete it fails until the bucket has it. Other trims are routine work of applications, and must not depend on the bucket.
// The exception is a trim after a failed one. It may be the repetition, which needs no confirmation because the records are gone.
func (s Records) saveTrim(ctx context.Context, id meta.ShardID, r TrimRequest) error {
	_, failedBefore := s.unrecorded.Get(id)
	if !r.Confirm && !failedBefore {
		s.core.SaveOccasional(ctx, id)
		return nil
	}
	if !s.core.SaveLedShard(ctx, id) {
		s.unrecorded.Put(id, struct{}{})
		return api.Unrecorded(fmt.Sprintf("shard %d of stream %s is trimmed", id.Shard, id.Stream))
	}
	s.unrecorded.Delete(id)
	return nil
}
