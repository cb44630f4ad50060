package edge

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
)

// Peers implements api.Peers with Connect calls.
type Peers struct{ client *http.Client }

// NewPeers returns peers that are called with client. A nil client selects HTTP/2 over TCP.
func NewPeers(client *http.Client) *Peers {
	if client == nil {
		client = newLeaders((&net.Dialer{Timeout: silence}).DialContext)
	}
	return &Peers{client}
}

// Forwarder implements api.Peers.
func (p *Peers) Forwarder(hop api.Hop) api.Forwarder { return &forwarder{p.client, hop} }

// noGzip keeps other brokers from compressing their responses.
func noGzip() connect.ClientOption { return connect.WithAcceptCompression("gzip", nil, nil) }

var errNoAddress = errors.New("it advertises no address")

// FaultyReplicas implements api.Peers.
func (p *Peers) FaultyReplicas(ctx context.Context, of api.Registration) ([]api.WaitingShard, error) {
	if len(of.Addresses) == 0 {
		return nil, errNoAddress
	}
	client := varvev1connect.NewClusterServiceClient(p.client, "http://"+of.Addresses[0], noGzip())
	r, err := client.ListWaitingShards(ctx, &varvev1.ListWaitingShardsRequest{Own: true})
	if err != nil {
		return nil, fmt.Errorf("calling %s: %w", of.Addresses[0], err)
	}
	var out []api.WaitingShard
	for _, shard := range r.GetShards() {
		if id, err := shardIDIn(shard); err == nil { // A name that this version does not know is skipped.
			out = append(out, api.WaitingShard{ID: id, Missing: each(shard.GetMissing(), faultIn)})
		}
	}
	return out, nil
}

// BrokerHealth implements api.Peers.
func (p *Peers) BrokerHealth(ctx context.Context, of api.Registration) (api.BrokerHealth, error) {
	if len(of.Addresses) == 0 {
		return api.BrokerHealth{}, errNoAddress
	}
	client := varvev1connect.NewHealthServiceClient(p.client, "http://"+of.Addresses[0], noGzip())
	r, err := client.GetBrokerHealth(ctx, &varvev1.GetBrokerHealthRequest{})
	report := api.BrokerHealth{Shards: map[meta.ShardID]api.ShardHealth{}}
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		// The first release reports only its own untrusted replicas.
		faulty, err := p.FaultyReplicas(ctx, of)
		report.Member = meta.Member{Broker: of.ID, Storage: of.Storage}
		for _, shard := range faulty {
			report.Shards[shard.ID] = api.ShardHealth{Faulty: shard.Missing}
		}
		return report, err
	}
	if err != nil {
		return api.BrokerHealth{}, fmt.Errorf("calling %s: %w", of.Addresses[0], err)
	}
	report.Member, report.Problems, report.ArchiveLag = memberIn(r.GetMember()), r.GetProblems(), r.GetArchiveLag().AsDuration()
	for _, shard := range r.GetShards() {
		id, err := shardIDIn(shard.GetShard())
		if err != nil {
			return api.BrokerHealth{}, fmt.Errorf("report from %s: %w", of.Addresses[0], err)
		}
		report.Shards[id] = api.ShardHealth{Faulty: each(shard.GetFaulty(), faultIn), Lagging: each(shard.GetLagging(), faultIn), ArchiveError: shard.GetArchiveError()}
	}
	return report, nil
}

func shardIDIn(m interface {
	shardRequest
	GetIncarnation() uint64
}) (meta.ShardID, error) {
	name, err := meta.ParseStreamName(m.GetStream())
	return meta.ShardID{Stream: name, Incarnation: meta.Incarnation(m.GetIncarnation()), Shard: m.GetShard()}, err
}

// silence is how long a call waits for a broker that answers neither a dial nor a ping. Two
// brokers can be cut off from each other while a client reaches both.
const silence = 2 * time.Second

// newLeaders returns an HTTP/2 client for calls to other brokers.
func newLeaders(dial func(ctx context.Context, network, address string) (net.Conn, error)) *http.Client {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	return &http.Client{Transport: &http.Transport{
		Protocols: protocols, DialContext: dial, IdleConnTimeout: time.Minute,
		HTTP2: &http.HTTP2Config{SendPingTimeout: silence, PingTimeout: silence},
	}}
}
