package facade

import (
	"context"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/feedapi"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/tableapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// Peers makes this broker's calls to the API of other brokers.
type Peers interface {
	adminapi.Peers
	// Forwarder returns the client for one forwarded request.
	Forwarder(api.Hop) Forwarder
	// BrokerHealth gets the health report of another broker.
	BrokerHealth(ctx context.Context, of api.Registration) (adminapi.BrokerHealth, error)
}

// Forwarder runs any operation on another broker; see [api.CallBroker].
type Forwarder interface {
	api.DeleteForwarder
	recordapi.Forwarder
	groupapi.Forwarder
	queueapi.Forwarder
	feedapi.Forwarder
	tableapi.Forwarder
	transactionapi.Forwarder
	adminapi.Forwarder
}
