package recordapi

import (
	"context"
	"fmt"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/broker"
)

// trimIfConfirmed trims a shard, unless that loses accepted work and the caller has not confirmed it.
func (s Records) trimIfConfirmed(ctx context.Context, t *api.Target, id meta.ShardID, r TrimRequest) (broker.Ends, error) {
	if !r.Confirm {
		if err := s.refuseLossyTrim(ctx, t, id, r.Before); err != nil {
			return broker.Ends{}, err
		}
	}
	if err := s.broker.PassGaps(ctx, id, r.Before); err != nil {
		return broker.Ends{}, err
	}
	return s.broker.Trim(ctx, id, r.Before)
}

// refuseLossyTrim returns [meta.ErrUnconfirmed] if a queue or a feed still needs records below an offset.
func (s Records) refuseLossyTrim(ctx context.Context, t *api.Target, id meta.ShardID, before meta.Offset) error {
	if before == 0 {
		return nil
	}
	if t.Shards > 1 { // A queue may not have reached this shard yet.
		if _, err := s.broker.Lead(ctx, id); err != nil {
			return err
		}
		if err := s.broker.CompleteHolders(ctx, id); err != nil {
			return meta.Errorf(meta.ErrUnconfirmed, "a trim of shard %d of stream %s may delete unfinished jobs, which cannot be counted (%v)", id.Shard, id.Stream, err)
		}
	}
	shard, err := s.broker.Positions(ctx, id, "")
	if err != nil {
		return err
	}
	if before <= shard.Start || before > shard.Tail { // The trim changes nothing, or is refused.
		return nil
	}
	var losses []string
	for i := range shard.Groups {
		position := &shard.Groups[i]
		if !position.HoldsJobs() {
			continue
		}
		if jobs := position.Unfinished(shard.Start, before); jobs > 0 {
			losses = append(losses, fmt.Sprintf("%s of queue %s", unit.Count(jobs, "unfinished job"), position.Group))
		}
	}
	for feed, from := range s.feeds.FirstUncopied(id, shard.Transactions.Stable(shard.Tail)) {
		if first := max(from, shard.Start); first < before {
			losses = append(losses, fmt.Sprintf("%s that feed %s has not copied", unit.Count(uint64(before-first), "record"), feed))
		}
	}
	if len(losses) == 0 {
		return nil
	}
	return meta.Errorf(meta.ErrUnconfirmed, "a trim of shard %d of stream %s before offset %d deletes %s", id.Shard, id.Stream, before, strings.Join(losses, " and "))
}
