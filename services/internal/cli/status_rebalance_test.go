package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestStatusShowsRebalancing(t *testing.T) {
	for want, r := range map[string]*varvev1.Rebalancing{
		"":                                      nil,
		"20 replicas and 1 leader left to move": {Replicas: 20, Leaders: 1},
		"1 replica and 0 leaders left to move; paused: broker b2 is down": {Replicas: 1, Paused: "broker b2 is down"},
	} {
		s := state{health: &sdk.ClusterHealth{Rebalancing: r}}
		var out strings.Builder
		if err := printText(&out, func(w io.Writer) { s.print(w, palette{}) }); err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(out.String(), "\nbalance")
		if got, _, _ := strings.Cut(rest, "\n"); strings.TrimSpace(got) != want {
			t.Errorf("balance line = %q, want %q", got, want)
		}
		if err := (&healthCheck{on: true}).judge(&s); err != nil {
			t.Errorf("--check fails because of pending moves: %v", err)
		}
	}
}
