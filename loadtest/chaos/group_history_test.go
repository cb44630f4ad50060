package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestGroupHistoryFindsEachProblem(t *testing.T) {
	for want, then := range map[string]func(*groupHistory){
		"<nil>":            func(h *groupHistory) { h.delivered(0, 2, 1); h.delivered(0, 2, 2) },
		"two owners":       func(h *groupHistory) { h.delivered(0, 2, 1); h.delivered(0, 1, 2) },
		"were skipped":     func(h *groupHistory) { h.delivered(0, 2, 3) },
		"after the commit": func(h *groupHistory) { h.delivered(0, 2, 0) },
		"want 2":           func(h *groupHistory) { h.delivered(0, 1, 1) },
		"2 of 3 records":   func(*groupHistory) {},
	} {
		var h groupHistory
		h.delivered(0, 1, 0)
		h.committed(0, 1)
		h.delivered(0, 1, 1)
		then(&h)
		if got := fmt.Sprint(h.verdict([]uint64{3})); !strings.Contains(got, want) {
			t.Errorf("verdict = %s, want one with %q", got, want)
		}
	}
}
