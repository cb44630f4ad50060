package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
)

func TestSilentProducersLeaveAShardThatIsRarelyWritten(t *testing.T) {
	const minute = meta.Micros(time.Minute / time.Microsecond) // The expiry is an hour here.
	for name, tc := range map[string]struct {
		pause             meta.Micros // Between the batches of the producers 0 to 19.
		verified, pending bool
		oldest            int64 // That stays.
	}{
		"an hour of silence": {pause: 5 * minute, verified: true, oldest: 8},
		"too little log age": {pause: 1000 * minute, verified: true, oldest: 10},
		"a clock in doubt":   {pause: 5 * minute},
		"a pending entry":    {pause: 5 * minute, verified: true, pending: true},
	} {
		w, nodes := three(t, Twins{})
		n, now := nodes[0], meta.MicrosOf(time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC))
		var got, want []int64
		for id := range int64(21) {
			now += tc.pause
			p := Propose{Kind: ProposeBatch, Bytes: idem(id, 0, 0, "a"), Now: now}
			if id == 20 && tc.verified {
				p.VerifiedTime = now
			}
			n.propose(p)
			if id != 19 || !tc.pending {
				w.run()
			}
			if id >= tc.oldest {
				want = append(want, id)
			}
		}
		for _, c := range n.r.d.state.table.clients {
			got = append(got, c.id)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: producers = %v, want %v", name, got, want)
		}
		w.same()
	}
}
