package bank

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckFindsEachViolation(t *testing.T) {
	for want, entries := range map[string][]entry{
		"<nil>":            {{0, -5}, {2, 7}, {0, 5}, {2, -7}},
		"aborted read":     {{0, -5}, {0, 5}, {1, -6}, {1, 6}},
		"torn transaction": {{0, -5}, {0, 5}, {2, 7}},
		"lost write":       {{2, -7}, {2, 7}},
		"duplicate":        {{0, -5}, {0, 5}, {0, -5}, {0, 5}},
	} {
		if err := check([]outcome{committed, aborted, unknown, unknown}, entries); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("check(%v) = %v, want %s", entries, err, want)
		}
	}
}
