package sdk

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

type (
	// Repaired says what the repair of a shard has done, or would do.
	Repaired = varvev1.RepairShardResponse
	// ConfirmedClock names the broker whose clock was confirmed, and the time that it showed.
	ConfirmedClock = varvev1.ConfirmClockResponse
)

// RepairShard lets a shard go on after objects were removed from its bucket. It gives up the
// oldest records as far as their objects are proven to be missing, and rebuilds a missing
// manifest. Offsets never change. With dryRun it only reports what it would do.
func (c *Client) RepairShard(ctx context.Context, s Shard, dryRun bool) (*Repaired, error) {
	return c.RepairShardWith(ctx, s, RepairOptions{DryRun: dryRun})
}

// RepairOptions configure [Client.RepairShardWith].
type RepairOptions struct {
	DryRun bool
	// GiveUpGaps also gives up lost records that follow intact ones. Readers then skip their offsets.
	GiveUpGaps bool
	// Deep reads every record of a shard that is larger than 64 MiB too.
	Deep bool
}

// RepairShardWith is [Client.RepairShard] with options.
func (c *Client) RepairShardWith(ctx context.Context, s Shard, o RepairOptions) (*Repaired, error) {
	return call(ctx, c, "repair "+s.String(), always,
		&varvev1.RepairShardRequest{
			Stream: fullName(s.Stream), Incarnation: optional(s.Incarnation), Shard: s.Number, Apply: !o.DryRun, GiveUpGaps: o.GiveUpGaps, Deep: o.Deep,
		},
		func(e *endpoint, ctx context.Context, r *varvev1.RepairShardRequest) (*Repaired, error) {
			return e.recovery.RepairShard(ctx, r)
		})
}

// ConfirmClock declares the clock of the broker that answers to be right. Expiry by age
// resumes there, and on every broker whose clock agrees with it.
func (c *Client) ConfirmClock(ctx context.Context) (*ConfirmedClock, error) {
	return call(ctx, c, "confirm the clock", always, &varvev1.ConfirmClockRequest{},
		func(e *endpoint, ctx context.Context, r *varvev1.ConfirmClockRequest) (*ConfirmedClock, error) {
			return e.recovery.ConfirmClock(ctx, r)
		})
}
