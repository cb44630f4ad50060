package main

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk"
)

func TestKeyHistoryFindsEachFault(t *testing.T) {
	for want, fault := range map[string]func(*keyHistory){
		"ran twice":   func(h *keyHistory) { h.end(0, 0, nil); h.start(0, 0) },
		"overtook":    func(h *keyHistory) { h.end(0, 0, nil); h.start(0, 2) },
		"ran beside":  func(h *keyHistory) { h.start(0, 1) },
		"interrupted": func(h *keyHistory) { h.end(0, 0, sdk.ErrStaleReceipt) },
		"only 1 of":   func(h *keyHistory) { h.end(0, 0, nil); h.start(0, 1) },
	} {
		var h keyHistory
		h.start(0, 0)
		fault(&h)
		if err := h.verdict(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("verdict = %v, want %q", err, want)
		}
	}
}
