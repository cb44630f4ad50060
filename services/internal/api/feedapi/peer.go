package feedapi

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/feed"
)

// This file has the calls that brokers make on each other for feeds.

// Forwarder runs these operations on another broker; see [api.CallBroker].
type Forwarder interface {
	StoreCopies(context.Context, FeedMessage) (FeedReply, error)
	FeedMissed(context.Context, meta.ShardID) (ShardReport, error)
	FeedLag(_ context.Context, _ meta.ShardID, checkpoint bool) (FeedLag, error)
	SourceLag(_ context.Context, feed, source meta.ShardID) (FeedLag, error)
	LatestAppendTime(_ context.Context, feed meta.StreamName) (meta.Micros, error)
}

// StoreCopies handles another broker's message for a feed's shard that this broker leads.
func (s Feeds) StoreCopies(ctx context.Context, by api.Caller, m FeedMessage) (_ FeedReply, err error) {
	if err := cmp.Or(s.core.RequireBroker(ctx, by), m.Feed.Stream.Validate()); err != nil {
		return FeedReply{}, err
	}
	var info batch.Info
	if len(m.Batch) > 0 {
		info, err = batch.Check(m.Batch)
	}
	surplus := int(info.Count)
	for i := range m.Parts {
		surplus -= m.Parts[i].Copies
	}
	if err != nil || surplus != 0 {
		return FeedReply{}, errors.Join(meta.Invalidf("the batch does not have the copies of its parts"), err)
	}
	return s.feeds.Receive(ctx, m)
}

// ShardReport is what a feed's shard stores of itself.
type ShardReport struct {
	Missed FeedMissed
}

// ShardMissed returns the report of a feed's shard to another broker.
func (s Feeds) ShardMissed(ctx context.Context, by api.Caller, id meta.ShardID) (ShardReport, error) {
	if err := cmp.Or(s.core.RequireBroker(ctx, by), id.Stream.Validate()); err != nil {
		return ShardReport{}, err
	}
	return s.reportOf(ctx, id)
}

func (c *state) reportOf(ctx context.Context, id meta.ShardID) (report ShardReport, _ error) {
	stored, err := c.broker.Positions(ctx, id, feed.MissedPosition)
	if err != nil {
		return report, err
	}
	for _, p := range stored.Groups {
		report.Missed = feed.MissedIn(p)
	}
	return report, nil
}

// reports asks all shards of a feed. With an error, the reports of some are zero.
func (c *state) reports(ctx context.Context, row *catalog.StreamRow) ([]ShardReport, error) {
	ctx, cancel := withFeedWait(ctx)
	defer cancel()
	return api.InParallel(int(row.Shards), func(i int) (ShardReport, error) {
		id := row.Shard(uint32(i))
		return onFeedLeader(ctx, c, id, func() (ShardReport, error) { return c.reportOf(ctx, id) },
			func(leader Forwarder) (ShardReport, error) { return leader.FeedMissed(ctx, id) })
	})
}

// BrokerLag returns this broker's part of a feed's lag to another broker, or runs [feed.Service.Checkpoint] instead.
func (s Feeds) BrokerLag(ctx context.Context, by api.Caller, id meta.ShardID, checkpoint bool) (FeedLag, error) {
	if err := cmp.Or(s.core.RequireBroker(ctx, by), id.Stream.Validate()); err != nil {
		return FeedLag{}, err
	}
	return s.localLag(ctx, id, checkpoint)
}

func (c *state) localLag(ctx context.Context, id meta.ShardID, checkpoint bool) (FeedLag, error) {
	if checkpoint {
		return FeedLag{}, c.feeds.Checkpoint(ctx, id)
	}
	return c.feeds.Lag(ctx, id)
}

// askForLag adds up [Feeds.BrokerLag] of the brokers that answer.
func (c *state) askForLag(ctx context.Context, id meta.ShardID, checkpoint bool) (lag FeedLag, _ error) {
	ctx, cancel := withFeedWait(ctx)
	defer cancel()
	brokers := c.broker.Registry().All()
	parts, err := api.InParallel(len(brokers)+1, func(i int) (FeedLag, error) {
		if i == len(brokers) {
			return c.localLag(ctx, id, checkpoint)
		} else if brokers[i].ID == c.core.Self().Broker {
			return FeedLag{}, nil
		}
		return onFeedBroker(c, brokers[i].ID, func(peer Forwarder) (FeedLag, error) { return peer.FeedLag(ctx, id, checkpoint) })
	})
	for _, part := range parts {
		lag.Add(part)
	}
	return lag, err
}

func onFeedBroker[T any](c *state, id meta.BrokerID, call func(Forwarder) (T, error)) (T, error) {
	return api.CallBroker(c.core, c.core.HopTo(c.core.BrokerCaller(), id), call)
}

// onFeedLeader runs a call that may be repeated here, or on the shard's leader if that is another broker.
func onFeedLeader[T any](ctx context.Context, c *state, id meta.ShardID, local func() (T, error), remote func(Forwarder) (T, error)) (out T, err error) {
	leaders := c.feedLeaders
	if leader, cached := leaders.Get(id); cached {
		if out, err = onFeedBroker(c, leader.Leader, remote); err == nil {
			leaders.Put(id, leader)
			return out, nil
		}
		if leaders.Delete(id); ctx.Err() != nil || !errors.Is(err, api.ErrNotDelivered) && !api.RefusedByFollower(err) {
			return out, err
		}
	}
	out, err = local()
	if leader, ok := errors.AsType[*meta.NotLeader](err); ok && leader.Leader != "" && api.RefusedByFollower(err) {
		if out, err = onFeedBroker(c, leader.Leader, remote); err == nil {
			leaders.Put(id, leader)
		}
	}
	return out, err
}

// feedCluster implements [feed.Cluster].
type feedCluster struct{ *state }

func (c feedCluster) Send(ctx context.Context, m FeedMessage) (FeedReply, error) {
	return onFeedLeader(ctx, c.state, m.Feed, func() (FeedReply, error) { return c.feeds.Receive(ctx, m) },
		func(leader Forwarder) (FeedReply, error) { return leader.StoreCopies(ctx, m) })
}

func (c feedCluster) Admit(ctx context.Context, id meta.ShardID, bytes int) (limits feed.Limits, settle func(stored int), _ error) {
	st, err := c.broker.Streams().GetHeld(ctx, id.Stream, id.Incarnation)
	if err != nil {
		return limits, nil, err
	}
	limits = feed.Limits{MaxValue: int(st.Effective.MaxRecordBytes), Retention: st.Effective.RetentionAge}
	settle = func(int) {}
	if st.Config.Expires() {
		if err := c.core.RenewToAppend(ctx, &api.Target{Stream: st}, id); err != nil {
			return limits, settle, err
		}
	}
	t := c.core.Quotas.Tenant(id.Stream.Namespace)
	if t == nil || bytes == 0 {
		return limits, settle, nil
	}
	settle = func(stored int) {
		t.Unstore(int64(bytes - stored))
		_, _ = t.Debit(int64(stored)) // The rate slows the producers. Slowing the copies would let them fall behind for ever.
	}
	return limits, settle, t.Store(ctx, int64(bytes))
}
