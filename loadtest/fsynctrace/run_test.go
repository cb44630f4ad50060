//go:build system

package fsynctrace

import (
	"testing"

	"github.com/varve-io/varve/infra/server"
)

func TestAcknowledgementsNeverOutrunFsyncs(t *testing.T) {
	t.Chdir("../..")
	varve, err := server.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	// The periodic mode answers before its fsync by design, so the check must fail for it.
	for mode, ok := range map[string]bool{"commit": true, "periodic": false} {
		t.Run(mode, func(t *testing.T) {
			r, err := Run(t.Context(), varve, mode, t.TempDir())
			t.Log("early:", r)
			if err != nil || r.OK() != ok || r.Acknowledged != producers*records || r.Fsyncs == 0 {
				t.Errorf("early: %v, error %v; want OK to be %t", r, err, ok)
			}
		})
	}
}
