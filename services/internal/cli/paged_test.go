package cli

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheTimeoutOfAListingAppliesToEachPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, timeout, cancel := (&remote{wait: 30 * time.Second}).listing(t.Context())
		defer cancel()
		pages := func(yield func(int, error) bool) {
			for _, seconds := range []int{29, 29, 29, 31} {
				time.Sleep(time.Duration(seconds) * time.Second)
				if !yield(seconds, context.Cause(ctx)) {
					return
				}
			}
		}
		for seconds, err := range paged(timeout, pages) {
			if errors.Is(err, context.DeadlineExceeded) != (seconds > 30) {
				t.Errorf("error of a page that took %d s = %v, want a timeout only above 30 s", seconds, err)
			}
			time.Sleep(time.Hour)
		}
	})
}
