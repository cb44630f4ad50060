package push

import (
	"testing"

	"github.com/varve-io/varve/meta"
)

func TestRefusalsAreFreeOnlyForSoLong(t *testing.T) {
	for jobs, want := range map[int]int{1: freeRefusals, generalRefusals - 1: freeRefusals, generalRefusals: maxRefusals} {
		var limiter throttle
		free := 0
		for range 2 * maxRefusals {
			for offset := range meta.Offset(jobs) {
				if v := limiter.refused(offset, 0, 16); v.free && offset == 0 {
					free++
				}
			}
		}
		if free != want {
			t.Errorf("one of %d jobs that are always refused has %d free refusals, want %d", jobs, free, want)
		}
	}
}
