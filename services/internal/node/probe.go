package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"syscall"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// probePath answers with the broker's [fitness.Report].
const probePath = "/varve.v1.PeerService/probe"

const maxReport = 1 << 20

// probe implements [fitness.Probe].
func (r *remote) probe(ctx context.Context, broker catalog.BrokerRow) (fitness.Answer, error) {
	if len(broker.Addresses) == 0 {
		return fitness.Answer{}, fitness.ErrNotProbed
	}
	var connected time.Time
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected = time.Now() }})
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, peer.BaseURL+probePath, nil)
	if err != nil {
		return fitness.Answer{}, err
	}
	resp, err := r.dialer.Client(peer.Probe, broker.ID, broker.Addresses...).Do(req)
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fitness.Answer{}, errors.Join(fitness.ErrNotProbed, err)
	}
	if err != nil {
		return fitness.Answer{}, err
	}
	defer func() { _ = resp.Body.Close() }() // The connection is not used again.
	answer := fitness.Answer{RoundTrip: time.Since(connected)}
	switch resp.StatusCode {
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		return fitness.Answer{}, fmt.Errorf("a proxy answered %s", resp.Status)
	case http.StatusOK:
		if err := json.NewDecoder(io.LimitReader(resp.Body, maxReport)).Decode(&answer.Report); err != nil {
			return fitness.Answer{}, fmt.Errorf("reading the broker's report: %w", err)
		}
	}
	return answer, nil
}

// answerProbe serves [probePath].
func (s *server) answerProbe(w http.ResponseWriter, r *http.Request) {
	if err := peer.Admit(r.Context(), ""); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	report, ok := s.node.fitness.Report()
	if !ok {
		http.Error(w, "the broker is starting", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(report) // It fails only if the caller has gone.
}
