package replica

import (
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
)

func TestSurveyLeavesOutProducersThatMakeRoom(t *testing.T) {
	for _, c := range []struct {
		producers int
		strict    bool
		want      float64
	}{{48, true, 0.75}, {60, false, 0}, {63, false, 0.75}, {64, false, 1}} {
		var s fill.Survey
		d := NewDurable()
		d.state.table.clients = make([]*client, c.producers)
		d.Survey(&s, meta.ShardID{}, 64, c.strict)
		if got := s[fill.Producers].Ratio; got != c.want {
			t.Errorf("%d of 64 producers, strict %t: ratio = %v, want %v", c.producers, c.strict, got, c.want)
		}
	}
}
