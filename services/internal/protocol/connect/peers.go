package connect

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// Peers implements facade.Peers with Connect calls.
type Peers struct {
	*clients
	dialer   *peer.Dialer
	declined prometheus.Counter
}

// NewPeers returns peers that are reached through dialer. Nil selects a dialer with default options.
func NewPeers(dialer *peer.Dialer) *Peers {
	if dialer == nil {
		dialer = peer.NewDialer(peer.DialOptions{})
	}
	return &Peers{clients: newClients(), dialer: dialer, declined: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "varve_forward_fallbacks_total", Help: "Forwarded appends, reads and tail checks that went over Connect because the link did not take them.",
	})}
}

// Forwarder implements facade.Peers.
func (p *Peers) Forwarder(hop api.Hop) facade.Forwarder {
	return p.forwarder(peer.Call, hop)
}

func (p *Peers) forwarder(use peer.Use, hop api.Hop) *forwarder {
	return &forwarder{clients: p.clients, client: p.dialer.Client(use, hop.Broker, hop.Address), peers: p, hop: hop}
}

// FaultyReplicas implements facade.Peers.
func (p *Peers) FaultyReplicas(ctx context.Context, of api.Registration) ([]adminapi.WaitingShard, error) {
	to := p.dialer.Client(peer.Call, of.ID, of.Addresses...).AsBroker()
	r, err := p.cluster.ListWaitingShards(via(ctx, to), &varvev1.ListWaitingShardsRequest{Own: true})
	if err != nil {
		return nil, fmt.Errorf("calling %s: %w", to.Address(), err)
	}
	var out []adminapi.WaitingShard
	for _, shard := range r.GetShards() {
		if id, err := shardIDIn(shard); err == nil { // A name that this version does not know is skipped.
			out = append(out, adminapi.WaitingShard{ID: id, Missing: each(shard.GetMissing(), faultIn)})
		}
	}
	return out, nil
}

// BrokerHealth implements facade.Peers.
func (p *Peers) BrokerHealth(ctx context.Context, of api.Registration) (adminapi.BrokerHealth, error) {
	to := p.dialer.Client(peer.Call, of.ID, of.Addresses...).AsBroker()
	r, err := p.health.GetBrokerHealth(via(ctx, to), &varvev1.GetBrokerHealthRequest{})
	if err != nil {
		return adminapi.BrokerHealth{}, fmt.Errorf("calling %s: %w", to.Address(), err)
	}
	report := adminapi.BrokerHealth{Shards: map[meta.ShardID]adminapi.ShardHealth{}}
	report.Problems = problem.Decode(r.GetProblemDetails())
	report.Member, report.ArchiveLag = memberIn(r.GetMember()), r.GetArchiveLag().AsDuration()
	report.Log, report.LogFault = logForecastIn(r.GetLogForecast()), r.GetLogFault()
	report.Rebalancing, report.Notices = rebalancingIn(r.GetRebalancing()), r.GetNotices()
	for _, shard := range r.GetShards() {
		id, err := shardIDIn(shard.GetShard())
		if err != nil {
			return adminapi.BrokerHealth{}, fmt.Errorf("report from %s: %w", to.Address(), err)
		}
		report.Shards[id] = adminapi.ShardHealth{
			Faulty: each(shard.GetFaulty(), faultIn), Lagging: each(shard.GetLagging(), faultIn),
			ArchiveError: shard.GetArchiveError(), Stalled: shard.GetStalled(),
		}
	}
	return report, nil
}

func shardIDIn(m interface {
	shardRequest
	GetIncarnation() uint64
}) (meta.ShardID, error) {
	name, err := meta.ParseAnyStreamName(m.GetStream())
	return meta.ShardID{Stream: name, Incarnation: meta.Incarnation(m.GetIncarnation()), Shard: m.GetShard()}, err
}
