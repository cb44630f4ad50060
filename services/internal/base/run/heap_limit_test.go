package run

import (
	"math"
	"testing"
)

func TestHeadroomShrinksAtTwoThirdsOfTheLimit(t *testing.T) {
	for _, c := range []struct{ headroom, least, live, limit, want uint64 }{
		{200, 50, 100, 1800, 200},
		{1000, 400, 600, 1800, 600},
		{1600, 800, 1300, 1800, 400},
		{1000, 400, 600, math.MaxInt64, 1000},
	} {
		if got := belowLimit(c.headroom, c.least, c.live, c.limit); got != c.want {
			t.Errorf("%+v: headroom = %d", c, got)
		}
	}
}
