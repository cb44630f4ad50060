package cli

import (
	"io"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// printRebalancing writes the line of `varve cluster status` about planned moves, if there are any.
func printRebalancing(w io.Writer, r *varvev1.Rebalancing) {
	if r == nil {
		return
	}
	left := unit.Count(r.GetReplicas(), "replica") + " and " + unit.Count(r.GetLeaders(), "leader") + " left to move"
	if r.GetPaused() != "" {
		left += "; paused: " + r.GetPaused()
	}
	printLine(w, "balance\t%s", left)
}
