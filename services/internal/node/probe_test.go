package node

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

func TestProbe(t *testing.T) {
	for status, answers := range map[int]bool{
		http.StatusNotFound:           true,
		http.StatusServiceUnavailable: true, // it is starting
		http.StatusBadGateway:         false,
		0:                             false, // it hangs until the probe ends
	} {
		ctx, cancel := context.WithCancel(t.Context())
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if status == 0 {
				cancel()
				<-r.Context().Done()
				return
			}
			w.WriteHeader(status)
		}))
		probe := newRemote(peer.NewDialer(peer.DialOptions{Reach: map[string]string{"b": server.Listener.Addr().String()}})).probe
		if _, err := probe(ctx, catalog.BrokerRow{ID: "b", Addresses: []string{"127.0.0.1:1"}}); (err == nil) != answers {
			t.Errorf("status %d: probe = %v, want an answer: %t", status, err, answers)
		}
		cancel()
		server.Close()
	}
}
