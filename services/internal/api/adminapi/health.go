package adminapi

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/health"
)

type (
	// ClusterHealth is the health of all shards and brokers.
	ClusterHealth = health.Cluster
	// BrokerHealth is what one broker knows about its own health.
	BrokerHealth = health.Report
	// ShardHealth is what one broker knows about a problem of one shard.
	ShardHealth = health.ShardReport
	// Rebalancing is the work that the controller has left to even out the brokers.
	Rebalancing = health.Rebalancing
	// LogForecast says how long a broker's log would take appends if the bucket failed now.
	LogForecast = health.LogForecast
	// Fault says what is wrong with one replica.
	Fault = health.Fault
)

// Health judges every shard that has replicas, and names at most limit unhealthy ones. A limit
// of zero selects the default.
func (s Cluster) Health(ctx context.Context, by api.Caller, limit uint32) (ClusterHealth, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return ClusterHealth{}, err
	}
	size, err := api.ListSize("limit", limit)
	if err != nil {
		return ClusterHealth{}, err
	}
	return s.opts.Monitor.Cluster(ctx, size)
}

// BrokerHealth returns this broker's report to another broker.
func (s Cluster) BrokerHealth(ctx context.Context, by api.Caller) (BrokerHealth, error) {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return BrokerHealth{}, err
	}
	return s.opts.Monitor.Report(), nil
}

// ConfirmClock declares this broker's clock correct after a jump. It returns the broker's id and
// the confirmed time.
func (s Cluster) ConfirmClock(ctx context.Context, by api.Caller) (meta.BrokerID, time.Time, error) {
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return "", time.Time{}, err
	}
	now, err := s.broker.Clock().Confirm(ctx)
	return s.core.Self().Broker, now, err
}
