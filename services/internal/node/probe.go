package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"syscall"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/control"
	"github.com/varve-io/varve/services/internal/peer"
)

// probePath is served by no release. The answer 404 shows that the server takes calls, at no
// cost and whatever the state of its shards.
const probePath = "/varve.v1.PeerService/probe"

// probe implements [control.Probe].
func (r *remote) probe(ctx context.Context, broker catalog.BrokerRow) error {
	if len(broker.Addresses) == 0 {
		return control.ErrNotProbed
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, peer.BaseURL+probePath, nil)
	if err != nil {
		return err
	}
	resp, err := r.dialer.Client(peer.Probe, broker.ID, broker.Addresses...).Do(req)
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.EADDRNOTAVAIL) {
		return errors.Join(control.ErrNotProbed, err)
	}
	if err != nil {
		return err
	}
	if err := resp.Body.Close(); err != nil {
		return err
	}
	if resp.StatusCode == http.StatusBadGateway || resp.StatusCode == http.StatusGatewayTimeout {
		return fmt.Errorf("a proxy answered %s", resp.Status)
	}
	return nil
}
