package queue

import (
	"cmp"
	"context"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// RefuseLossyChange returns [meta.ErrUnconfirmed] if new settings would affect jobs that a queue has accepted: a new
// filter finishes the jobs that do not match, and a change of order ends all leases.
func (s *Service) RefuseLossyChange(ctx context.Context, q Ref, change Settings) error {
	if !change.HasFilter() && change.Ordered == 0 {
		return nil
	}
	results, current, err := s.survey(ctx, q, 0)
	if err = cmp.Or(err, firstError(results)); err != nil {
		return err
	}
	if current == (Settings{}) { // A new queue has no jobs yet.
		return nil
	}
	var filtered, interrupted uint64
	for i := range results {
		shard := &results[i].Result
		if change.HasFilter() && change.Filter != shard.Settings.Filter {
			filtered += shard.Unfinished
		}
		if change.changesOrder(shard.Settings) {
			interrupted += shard.Leased
		}
	}
	if change.changesOrder(current) { // A filter does not apply to redriven jobs, but the order does.
		_, internal, err := s.internalStatus(ctx, q, 0)
		if err != nil {
			return err
		}
		interrupted += internal[redrivenShard].Leased
	}
	var losses []string
	if filtered > 0 {
		losses = append(losses, "the new filter marks up to "+unit.Count(filtered, "unfinished job")+" as done")
	}
	if interrupted > 0 {
		losses = append(losses, "the change of order starts "+unit.Count(interrupted, "running job")+" a second time")
	}
	if len(losses) == 0 {
		return nil
	}
	return meta.Errorf(meta.ErrUnconfirmed, "in %s, %s", q, strings.Join(losses, ", and "))
}

// changesOrder reports whether a change turns the order by key on or off.
func (s Settings) changesOrder(held Settings) bool {
	return s.Ordered != 0 && (s.Ordered == On) != (held.Ordered == On)
}
