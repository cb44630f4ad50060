package connect

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
)

// expiryIn decodes the TTL and the deadline of a new stream. Each is zero if it is absent.
func expiryIn(r *varvev1.CreateStreamRequest) (ttl time.Duration, at meta.Micros, err error) {
	if _, err := durationIn("ttl", r.GetTtl()); err != nil {
		return 0, 0, err
	}
	if t := r.GetExpireTime(); t != nil {
		if err := t.CheckValid(); err != nil {
			return 0, 0, meta.Invalidf("expire_time: %w", err)
		}
		at = max(timeIn(t), 1) // Zero would mean no deadline.
	}
	return r.GetTtl().AsDuration(), at, nil
}

func expiryOut(s api.Stream) (ttl *durationpb.Duration, at *timestamppb.Timestamp) {
	if s.Config.ExpiresAt != 0 {
		at = timeOut(s.Config.ExpiresAt)
	}
	return ttlOut(s.Config.TTL), at
}
