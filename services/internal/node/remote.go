package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"github.com/cenkalti/backoff/v5"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/repair"
)

const (
	surveyTimeout = 5 * time.Second
	moveTimeout   = time.Minute
	// retryFor is the time after which a failed call is not attempted again.
	retryFor = time.Minute
)

// remote makes the calls of the broker and the controller to other brokers.
type remote struct {
	dialer   *peer.Dialer
	failures prometheus.Counter
}

func newRemote(dialer *peer.Dialer) *remote {
	return &remote{dialer, prometheus.NewCounter(prometheus.CounterOpts{
		Name: "varve_peer_call_failures_total", Help: "Failed attempts to ask another broker to describe, move or capture a shard.",
	})}
}

// retryPolicy says after which temporary failures a call is repeated, and where.
type retryPolicy struct {
	idempotent   bool // Repeat the call even if it may have run.
	followLeader bool // Go to the broker that a not-leader error names.
}

// call runs do against a broker until it succeeds or fails permanently, ctx ends, or retryFor has passed.
func call[T any](ctx context.Context, r *remote, to catalog.BrokerRow, policy retryPolicy, do func(varvev1connect.ClusterServiceClient) (*T, error)) (*T, error) {
	client := r.dialer.Client(peer.Operation, to.ID, to.Addresses...)
	if client.Address() == "" {
		return nil, meta.Errorf(meta.ErrUnavailable, "broker %s advertises no address", to.ID)
	}
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval, pauses.MaxInterval = 20*time.Millisecond, time.Second
	for began := time.Now(); ; {
		response, err := do(varvev1connect.NewClusterServiceClient(client, peer.BaseURL))
		if err == nil {
			return response, nil
		}
		r.failures.Inc()
		detail := errorDetail(err)
		err = fmt.Errorf("calling %s: %w", client.Address(), err)
		safe := policy.idempotent || detail.GetApplied() == varvev1.Applied_APPLIED_NO
		if !detail.GetRetryable() || !safe || time.Since(began) >= retryFor {
			return nil, err
		}
		// After a failure at a named leader, the first broker is asked again who leads.
		client = r.dialer.Client(peer.Operation, to.ID, to.Addresses...)
		if leader := detail.GetNotLeader(); policy.followLeader && leader.GetAddress() != "" {
			client = r.dialer.Client(peer.Operation, meta.BrokerID(leader.GetLeader()), leader.GetAddress())
		}
		if job.Sleep(ctx, pauses.NextBackOff()); ctx.Err() != nil {
			return nil, err
		}
	}
}

// errorDetail returns the detail that the other broker sent with an error, or makes one for a
// failure of the transport.
func errorDetail(err error) *varvev1.ErrorDetail {
	if peer.NotSent(err) {
		return &varvev1.ErrorDetail{Retryable: true, Applied: varvev1.Applied_APPLIED_NO}
	}
	if e, ok := errors.AsType[*connect.Error](err); ok {
		for _, encoded := range e.Details() {
			value, _ := encoded.Value() // A detail of an unknown type is skipped.
			if detail, ok := value.(*varvev1.ErrorDetail); ok {
				return detail
			}
		}
	}
	switch connect.CodeOf(err) {
	case connect.CodeUnavailable, connect.CodeUnknown, connect.CodeInternal, connect.CodeAborted, connect.CodeCanceled:
		return &varvev1.ErrorDetail{Retryable: true, Applied: varvev1.Applied_APPLIED_UNKNOWN}
	}
	return &varvev1.ErrorDetail{}
}

// survey returns a broker's replica of a shard, or nil if it has none.
func (r *remote) survey(ctx context.Context, of catalog.BrokerRow, id meta.ShardID) (*repair.Copy, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	request := &varvev1.DescribeShardRequest{Stream: id.Stream.String(), Incarnation: (*uint64)(&id.Incarnation), Shard: id.Shard}
	d, err := call(ctx, r, of, retryPolicy{idempotent: true}, func(c varvev1connect.ClusterServiceClient) (*varvev1.DescribeShardResponse, error) {
		return c.DescribeShard(ctx, request)
	})
	held := d.GetCopy()
	if err != nil || held == nil {
		return nil, err
	}
	storage, err := meta.ParseStorageID(held.GetMember().GetStorage())
	return &repair.Copy{
		Member: meta.Member{Broker: of.ID, Storage: storage}, Lineage: meta.Lineage(held.GetLineage()),
		Whole: !held.GetStranger() && held.GetRole() != replica.Stopped.String() && held.GetRole() != replica.Poisoned.String(),
		Epoch: meta.Epoch(held.GetLastEpoch()), Last: meta.LSN(held.GetLastLsn()),
	}, err
}

// Move implements control.Mover. It asks a shard's leader to change the shard's members.
func (r *remote) Move(ctx context.Context, leader catalog.BrokerRow, id meta.ShardID, members []meta.Member) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	request := &varvev1.MoveShardRequest{Stream: id.Stream.String(), Incarnation: (*uint64)(&id.Incarnation), Shard: id.Shard}
	for _, m := range members {
		request.Brokers = append(request.Brokers, string(m.Broker))
	}
	_, err := call(ctx, r, leader, retryPolicy{idempotent: true, followLeader: true}, func(c varvev1connect.ClusterServiceClient) (*varvev1.MoveShardResponse, error) {
		return c.MoveShard(ctx, request)
	})
	return err
}

// capture asks a broker to archive shards that it leads, and returns their state.
func (r *remote) capture(ctx context.Context, of catalog.BrokerRow, ids []meta.ShardID) ([]snapshot.Captured, error) {
	request := &varvev1.CaptureShardsRequest{}
	for _, id := range ids {
		request.Shards = append(request.Shards, &varvev1.ShardName{Stream: id.Stream.String(), Incarnation: uint64(id.Incarnation), Shard: id.Shard})
	}
	response, err := call(ctx, r, of, retryPolicy{}, func(c varvev1connect.ClusterServiceClient) (*varvev1.CaptureShardsResponse, error) {
		return c.CaptureShards(ctx, request)
	})
	got := response.GetShards()
	out := make([]snapshot.Captured, min(len(got), len(ids)))
	for i := range out {
		out[i] = captured(ids[i], got[i])
	}
	return out, err
}

// captured decodes the state of one shard. A shard without a manifest has no lineage here: the
// message's field is the manifest's, and released brokers take any value in it for a manifest.
// Package snapshot adds the lineage from the catalog.
func captured(id meta.ShardID, s *varvev1.CapturedShard) (c snapshot.Captured) {
	base := catalog.Base{
		Through: meta.LSN(s.GetThrough()), Lineage: meta.Lineage(s.GetLineage()), Mark: meta.LSN(s.GetMark()), Next: meta.Offset(s.GetNextOffset()),
	}
	c.Row = catalog.ShardRow{ID: id, State: catalog.ShardCreated}
	if !base.IsZero() {
		c.Row = catalog.Asleep(id, base.Lineage, meta.Epoch(s.GetEpoch()), base)
		c.Row.Committed = max(c.Row.Committed, meta.LSN(s.GetCommittedLsn()))
	}
	switch {
	case s.GetDeleted():
		c.Err = meta.Errorf(meta.ErrNotFound, "%s", s.GetTrouble())
	case s.GetTrouble() != "":
		c.Err = meta.Errorf(meta.ErrUnavailable, "%s", s.GetTrouble())
	}
	return c
}
