package etcdkv

import (
	"errors"
	"net"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/meta"
)

func TestARecoveryIsRefusedWhileAnotherMemberIsOnlySlow(t *testing.T) {
	t.Parallel()
	address, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	// The kernel completes connections to a process that is paused or overloaded.
	paused, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	peers := []string{"http://" + address, "https://" + address}
	for _, peer := range peers {
		if err := mayGoAlone(t.Context(), "catalog", []string{peer}, false); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("recovery beside a paused member at %s: %v, want a refusal", peer, err)
		}
	}
	if err := mayGoAlone(t.Context(), "catalog", peers, true); err != nil {
		t.Errorf("forced recovery: %v, want it allowed", err)
	}
	if err := errors.Join(paused.Close(), mayGoAlone(t.Context(), "catalog", peers, false)); err != nil {
		t.Errorf("recovery after that member has stopped: %v, want it allowed", err)
	}
}
