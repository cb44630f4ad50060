package connect

import (
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// clients are the Connect clients for calls to other brokers. Building one costs more than a call, so one set
// serves all brokers and callers. The context of each call must come from [via], which says where the call goes.
type clients struct {
	backups      varvev1connect.BackupServiceClient
	cluster      varvev1connect.ClusterServiceClient
	consumers    varvev1connect.ConsumerServiceClient
	groups       varvev1connect.GroupServiceClient
	health       varvev1connect.HealthServiceClient
	quotas       varvev1connect.QuotaServiceClient
	recovery     varvev1connect.RecoveryServiceClient
	stats        varvev1connect.StatsServiceClient
	streams      varvev1connect.StreamServiceClient
	tables       varvev1connect.TableServiceClient
	transactions varvev1connect.TransactionServiceClient
	usage        varvev1connect.UsageServiceClient

	activityPeer    peerpb.ActivityPeerServiceClient
	backgroundPeer  peerpb.BackgroundPeerServiceClient
	deletePeer      peerpb.DeletePeerServiceClient
	feedPeer        peerpb.FeedPeerServiceClient
	groupPeer       peerpb.GroupPeerServiceClient
	loadPeer        peerpb.LoadPeerServiceClient
	purgePeer       peerpb.PurgePeerServiceClient
	queuePeer       peerpb.QueuePeerServiceClient
	transactionPeer peerpb.TransactionPeerServiceClient
}

func newClients() *clients {
	const url = peer.BaseURL
	var transport contextTransport
	noGzip := connect.WithAcceptCompression("gzip", nil, nil) // Other brokers must not compress their responses.
	return &clients{
		backups:      varvev1connect.NewBackupServiceClient(transport, url, noGzip),
		cluster:      varvev1connect.NewClusterServiceClient(transport, url, noGzip),
		consumers:    varvev1connect.NewConsumerServiceClient(transport, url, noGzip),
		groups:       varvev1connect.NewGroupServiceClient(transport, url, noGzip),
		health:       varvev1connect.NewHealthServiceClient(transport, url, noGzip),
		quotas:       varvev1connect.NewQuotaServiceClient(transport, url, noGzip),
		recovery:     varvev1connect.NewRecoveryServiceClient(transport, url, noGzip),
		stats:        varvev1connect.NewStatsServiceClient(transport, url, noGzip),
		streams:      varvev1connect.NewStreamServiceClient(transport, url, noGzip),
		tables:       varvev1connect.NewTableServiceClient(transport, url, noGzip),
		transactions: varvev1connect.NewTransactionServiceClient(transport, url, noGzip),
		usage:        varvev1connect.NewUsageServiceClient(transport, url, noGzip),

		activityPeer:    peerpb.NewActivityPeerServiceClient(transport, url, noGzip),
		backgroundPeer:  peerpb.NewBackgroundPeerServiceClient(transport, url, noGzip),
		deletePeer:      peerpb.NewDeletePeerServiceClient(transport, url, noGzip),
		feedPeer:        peerpb.NewFeedPeerServiceClient(transport, url, noGzip),
		groupPeer:       peerpb.NewGroupPeerServiceClient(transport, url, noGzip),
		loadPeer:        peerpb.NewLoadPeerServiceClient(transport, url, noGzip),
		purgePeer:       peerpb.NewPurgePeerServiceClient(transport, url, noGzip),
		queuePeer:       peerpb.NewQueuePeerServiceClient(transport, url, noGzip),
		transactionPeer: peerpb.NewTransactionPeerServiceClient(transport, url, noGzip),
	}
}

type transportKey struct{}

// via returns a context in which the calls of [clients] are sent with the given transport.
func via(ctx context.Context, transport connect.HTTPClient) context.Context {
	return context.WithValue(ctx, transportKey{}, transport)
}

// contextTransport sends each request with the transport that [via] has put into its context.
type contextTransport struct{}

// Do implements connect.HTTPClient.
func (contextTransport) Do(r *http.Request) (*http.Response, error) {
	transport, ok := r.Context().Value(transportKey{}).(connect.HTTPClient)
	if !ok {
		return nil, errors.New("the call to another broker has no destination")
	}
	return transport.Do(r)
}
