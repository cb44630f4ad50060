package feed

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file keeps a broker of release 0.5.0 from removing a delayed job before it is due, if it takes over a feed during
// an upgrade or after a rollback. Its retention does not wait for queues otherwise.

// HoldPosition is the internal position in which a feed's shard stores the end of its hold, as a u64. Until then,
// that release removes nothing by age that a queue has not finished. It is written until the feature
// "safe-defaults" is finalized.
const HoldPosition = entry.InternalGroup + "hold"

// A hold lasts from one to two times holdMargin beyond a due time. The range saves a commit for most copies.
const holdMargin = time.Hour

// HeldUntil decodes [HoldPosition]. It returns 0 for the zero position.
func HeldUntil(p replica.Position) meta.Micros {
	return meta.Micros(entry.NewDecoder([]byte(p.Metadata)).U64())
}

// extendHold commits a hold for copies that are about to be appended, if they need one. The caller has the turn.
func (k *sink) extendHold(ctx context.Context, due meta.Micros, retention time.Duration) error {
	if due == 0 || retention == 0 {
		return nil
	}
	if k.catalog.Enabled(catalog.FeatureSafeDefaults) {
		return nil
	}
	if due <= k.broker.Now()+meta.Micros(retention.Microseconds()) {
		return nil
	}
	st, err := k.term.shard.State(HoldPosition)
	if err != nil {
		return err
	}
	margin := meta.Micros(holdMargin.Microseconds())
	if HeldUntil(st.Stored) >= due+margin {
		return nil
	}
	return k.term.shard.Store(ctx, HoldPosition, 0, string(appendNumbers(nil, uint64(due+2*margin))))
}
