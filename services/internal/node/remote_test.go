package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	varveconnect "github.com/varve-io/varve/services/internal/protocol/connect"
)

// fakeBrokers answers every address on an in-memory network. It fails the first requests with the
// given errors, and answers the others with an empty message.
type fakeBrokers struct {
	mu       sync.Mutex
	failures []error
	hosts    []string // the host of each request
}

func (f *fakeBrokers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == peer.CallPath {
		http.NotFound(w, r)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hosts = append(f.hosts, r.Host)
	if i := len(f.hosts) - 1; i < len(f.failures) {
		_ = connect.NewErrorWriter().Write(w, r, f.failures[i])
		return
	}
	if r.URL.Path == probePath {
		_, _ = w.Write([]byte("{}"))
		return
	}
	w.Header().Set("Content-Type", "application/proto")
}

func (f *fakeBrokers) requests() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.hosts)
}

// serve returns a dialer that reaches f, and that has an override for broker b.
func (f *fakeBrokers) serve(t *testing.T) *peer.Dialer {
	network := &loopback.Network{}
	server := &http.Server{Handler: f, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	l := network.Listen()
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	dialer := peer.NewDialer(peer.DialOptions{Reach: map[string]string{"b": "proxy:2"}, DialContext: network.Dial})
	t.Cleanup(dialer.Close)
	return dialer
}

// callBroker makes the call of the given name.
func callBroker(ctx context.Context, r *remote, name string, to catalog.BrokerRow) (err error) {
	peers, id := varveconnect.NewPeers(r.dialer), meta.ShardID{Incarnation: 1}
	switch name {
	case "survey":
		_, err = r.survey(ctx, to, id)
	case "move":
		err = r.Move(ctx, to, id, nil)
	case "capture":
		_, err = r.capture(ctx, to, []meta.ShardID{id})
	case "probe":
		_, err = r.probe(ctx, to)
	case "health":
		_, err = peers.BrokerHealth(ctx, to)
	case "waiting":
		_, err = peers.FaultyReplicas(ctx, to)
	case "forward":
		_, err = peers.Forwarder(api.Hop{Broker: to.ID, Address: to.Addresses[0]}).CheckTail(ctx, api.ShardRef{})
	}
	return err
}

func TestCallsUseReachAndAcceptAScheme(t *testing.T) {
	for _, name := range []string{"survey", "move", "capture", "probe", "health", "waiting", "forward"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var f fakeBrokers
				r := newRemote(f.serve(t))
				for _, to := range []catalog.BrokerRow{{ID: "b", Addresses: []string{"b:1"}}, {ID: "c", Addresses: []string{"http://c:1"}}} {
					if err := callBroker(t.Context(), r, name, to); err != nil {
						t.Errorf("call to broker %s: %v", to.ID, err)
					}
				}
				if got, want := f.requests(), []string{"proxy:2", "c:1"}; !slices.Equal(got, want) {
					t.Errorf("requests went to %v, want %v", got, want)
				}
			})
		})
	}
}

func TestRemoteRetries(t *testing.T) {
	failure := func(d *varvev1.ErrorDetail) error {
		err := connect.NewError(connect.CodeUnavailable, errors.New("injected"))
		detail, encodeErr := connect.NewErrorDetail(d)
		if encodeErr != nil {
			t.Fatal(encodeErr)
		}
		err.AddDetail(detail)
		return err
	}
	notApplied := failure(&varvev1.ErrorDetail{Retryable: true, Applied: varvev1.Applied_APPLIED_NO})
	unknown := failure(&varvev1.ErrorDetail{Retryable: true, Applied: varvev1.Applied_APPLIED_UNKNOWN})
	permanent := failure(&varvev1.ErrorDetail{Applied: varvev1.Applied_APPLIED_NO})
	notLeader := failure(&varvev1.ErrorDetail{
		Retryable: true, Applied: varvev1.Applied_APPLIED_NO,
		Figures: &varvev1.ErrorDetail_NotLeader{NotLeader: &varvev1.NotLeader{Leader: "b", Address: "b:1"}},
	})
	for _, c := range []struct {
		name, call string
		failures   []error
		want       []string
		fails      bool
	}{
		{"a survey is repeated", "survey", []error{unknown, connect.NewError(connect.CodeUnavailable, nil)}, []string{"a:1", "a:1", "a:1"}, false},
		{"a survey stays with its broker", "survey", []error{notLeader}, []string{"a:1", "a:1"}, false},
		{"a move follows the leader", "move", []error{notLeader}, []string{"a:1", "proxy:2"}, false},
		{"a move asks again who leads", "move", []error{notLeader, unknown}, []string{"a:1", "proxy:2", "a:1"}, false},
		{"a permanent failure ends the call", "move", []error{permanent}, []string{"a:1"}, true},
		{"a capture that did not run is repeated", "capture", []error{notApplied}, []string{"a:1", "a:1"}, false},
		{"a capture that may have run is not", "capture", []error{unknown}, []string{"a:1"}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fakeBrokers{failures: c.failures}
				err := callBroker(t.Context(), newRemote(f.serve(t)), c.call, catalog.BrokerRow{ID: "a", Addresses: []string{"a:1"}})
				if got := f.requests(); (err != nil) != c.fails || !slices.Equal(got, c.want) {
					t.Errorf("requests = %v, error = %v; want %v, failure %t", got, err, c.want, c.fails)
				}
			})
		})
	}
}

func TestRemoteGivesUpAndCountsFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused, dials := errors.New("refused"), 0
		r := newRemote(peer.NewDialer(peer.DialOptions{DialContext: func(context.Context, string, string) (net.Conn, error) {
			dials++
			return nil, refused
		}}))
		if err := callBroker(t.Context(), r, "capture", catalog.BrokerRow{ID: "a", Addresses: []string{"a:1"}}); !errors.Is(err, refused) {
			t.Errorf("error = %v, want %v", err, refused)
		}
		registry := prometheus.NewRegistry()
		registry.MustRegister(r.failures)
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		if got := families[0].GetMetric()[0].GetCounter().GetValue(); dials < 2 || got != float64(dials) {
			t.Errorf("counted %v failures for %d attempts, want several attempts and all counted", got, dials)
		}
	})
}
