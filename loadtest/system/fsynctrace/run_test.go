//go:build system

package fsynctrace

import (
	"testing"

	"github.com/varve-io/varve/loadtest/cluster"
)

func TestAcknowledgementsNeverOutrunFsyncs(t *testing.T) {
	// The periodic mode answers before its fsync by design, so the check must fail for it.
	for mode, ok := range map[string]bool{"commit": true, "periodic": false} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			r, err := Run(t.Context(), cluster.Binary(t), mode, t.TempDir())
			t.Log("early:", r)
			if err != nil || r.OK() != ok || r.Acknowledged != producers*records || r.Fsyncs == 0 {
				t.Errorf("early: %v, error %v; want OK to be %t", r, err, ok)
			}
		})
	}
}
