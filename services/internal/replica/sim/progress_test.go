package sim

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
)

// inFlight returns a cluster without faults, at rest but for one entry that its leader has
// just appended.
func inFlight(t *testing.T) *world {
	w := &world{rnd: rand.New(rand.NewPCG(1, 7)), asked: map[uint64]*question{}, healed: true}
	w.build()
	w.net.loss = 0
	w.until(second)
	w.converge()
	o := w.clients[0].make(batch.NoProducer(), 1)
	w.ask(w.host(w.cat.row.leader.Broker), replica.Propose{Kind: replica.ProposeBatch, Bytes: o.encoded}, o)
	if why := w.divergence(); !strings.Contains(why, "entries are committed") {
		t.Fatalf("divergence with an entry in flight = %q, want an uncommitted entry", why)
	}
	return w
}

func violationOf(f func()) (text string) {
	defer func() {
		if v := recover(); v != nil {
			text = v.(violation).text
		}
	}()
	f()
	return ""
}

func TestAnEntryInFlightIsNoViolation(t *testing.T) {
	if got := violationOf(inFlight(t).converge); got != "" {
		t.Errorf("violation = %q, want none", got)
	}
}

func TestAnEntryThatNeverCommitsIsAViolation(t *testing.T) {
	w := inFlight(t)
	w.net.loss = 1000
	if got := violationOf(w.converge); !strings.Contains(got, "no progress") {
		t.Errorf("violation = %q, want no progress", got)
	}
}
