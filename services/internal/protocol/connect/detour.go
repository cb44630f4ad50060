package connect

import (
	"context"
	"net/http"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// This file passes the requests that reach a demoted broker on to a fit one.

// detourHeader marks such a request. It takes no second detour, so brokers that disagree cause no loop.
const detourHeader = "Varve-Detour"

// detoured answers a request and returns true, unless this broker should serve it.
func (rt *router) detoured(w http.ResponseWriter, r *http.Request) bool {
	to, refusal := rt.s.api.Detour()
	if to == "" && refusal == nil {
		return false
	}
	if fromBroker(r) || !rt.anyBrokerServes(r.URL.Path) {
		return false
	}
	// An operator can still list and manage the brokers. But from here, every shard would look offline.
	if refusal != nil && kindOf(r) == probeRequest && r.URL.Path != varvev1connect.HealthServiceGetClusterHealthProcedure {
		return false
	}
	if refusal != nil {
		undelivered(w, http.StatusServiceUnavailable, "%v", refusal)
		return true
	}
	if r.URL.Path != link.AppendPath {
		rt.s.detour(w, r, to)
		return true
	}
	// A client takes a link for its way to this very broker, also after the fault has ended. Here a link
	// only tells it the leaders, which needs the catalog.
	if rt.s.api.IsMember() {
		return false
	}
	undelivered(w, http.StatusServiceUnavailable, "broker %s cannot reach the catalog: use another broker", rt.s.api.BrokerID())
	return true
}

func fromBroker(r *http.Request) bool {
	return r.Header.Get(detourHeader) != "" || r.Header.Get(forwardedHeader) != "" || peer.ClaimsOwnCall(r)
}

// anyBrokerServes reports whether a path is part of the client API and does not concern the broker that is asked.
func (rt *router) anyBrokerServes(path string) bool {
	switch path {
	case varvev1connect.ClusterServiceDescribeShardProcedure,
		varvev1connect.ClusterServiceCaptureShardsProcedure,
		varvev1connect.HealthServiceGetBrokerHealthProcedure,
		varvev1connect.RecoveryServiceConfirmClockProcedure,
		varvev1connect.StatsServiceGetReplicaStatsProcedure:
		return false
	case link.AppendPath:
		return true
	}
	if _, rpc := rt.calls[path]; rpc {
		return !strings.Contains(path, "PeerService/")
	}
	return strings.HasPrefix(path, segments)
}

// Detour does the same for an authenticated request of another protocol on this port. It reports whether
// it has answered the request, or returns the error with which to refuse it.
func (s *Server) Detour(w http.ResponseWriter, r *http.Request) (answered bool, refusal error) {
	to, refusal := s.api.Detour()
	if to == "" || r.Header.Get(detourHeader) != "" {
		return false, refusal
	}
	s.detour(w, r, to)
	return true, nil
}

func (s *Server) detour(w http.ResponseWriter, r *http.Request, to meta.BrokerID) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.drain, cancel)() // It may be a wait that does not end by itself.
	r = r.Clone(ctx)
	r.Header.Set(detourHeader, "1")
	s.passOn(w, r, to)
}

// CloseClients closes the connections on which clients wait for an answer, as the end of the process
// would. Their requests may hang in a part that has failed.
func (c *ConnLimit) CloseClients() {
	var waiting []*trackedConn
	c.mu.Lock()
	for _, t := range c.all {
		if t.requests[clientRequest] > 0 {
			waiting = append(waiting, t)
		}
	}
	c.mu.Unlock()
	for _, t := range waiting {
		_ = t.conn.Close() // The server's goroutine for it ends with a read error.
	}
}
