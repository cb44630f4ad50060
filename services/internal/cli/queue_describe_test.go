package cli

import (
	"strings"
	"testing"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestAHigherLimitIsAdvisedOnlyWhereItHelps(t *testing.T) {
	for _, low := range []bool{false, true} {
		text := describeBacklog(&varvev1.QueueShard{AtLimit: true, LowOnSpace: low})
		if strings.Contains(text, "--max-unfinished") == low || strings.Contains(text, "delete groups") != low {
			t.Errorf("low on space: %t, but the advice is %q", low, text)
		}
	}
}
