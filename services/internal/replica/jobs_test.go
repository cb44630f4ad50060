package replica

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Rows: Q2
func TestJobsMatchTheirGoldenFiles(t *testing.T) {
	_, n := lone(t, Twins{})
	n.append(plain(strings.Split("0123456789", "")...))
	n.place(Propose{Group: "q", Detail: asQueue()})
	want := entry.QueuePayload{Group: "q", Settings: asQueue().Queue, Ranges: []entry.Range{done(9, 10)}, Jobs: &entry.JobsChange{
		Jobs: entry.Jobs{
			Incarnation: 7, Lineage: 8, Outage: 1e15, Cancelled: []entry.Due{{Time: 2e15, Offset: 9}},
			Holds: []entry.Hold{{First: 0, Next: 6, Serial: 1 << 61, Millis: 30_000}, {First: 7, Next: 8, Until: 3e15, Failed: true}},
			Locks: entry.KeyLocks{Origin: 5, Version: 6, Keys: []uint64{1, 1 << 63}},
		},
		Unlocked: []uint64{3},
	}}
	want.Settings.Options.Policy = entry.QueuePolicy{RetryMillis: 1000, MaxRetryMillis: 9000, OutageMillis: entry.NoOutageGrace, Rate: 0.5}
	p, before := n.progress("q"), n.r.d.state.table.groupBytes
	p.Bytes = golden.File(t, 4, "queue-jobs.hex", want.AppendTo(nil))
	if got, err := entry.DecodeQueue(p.Bytes); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("the entry decodes to %+v (error %v), want %+v", got, err, want)
	}
	if a := n.submit(p); a.Err != nil || n.r.d.state.table.groupBytes > before+progressGrowth(&want) {
		t.Fatalf("the entry failed, or took more space than its estimate: %v", a.Err)
	}
	state := golden.File(t, 4, "state-jobs.hex", n.r.d.state.Encode())
	s, err := DecodeState(state)
	if err != nil || !bytes.Equal(s.Encode(), state) || s.table.groupBytes != n.r.d.state.table.groupBytes {
		t.Fatalf("the state changes when it is decoded: %v", err)
	}
	if got := s.Positions("q")[0].Queue; !reflect.DeepEqual(got.Jobs, want.Jobs.Jobs) || got.Settings != want.Settings {
		t.Errorf("the queue is %+v, want the jobs %+v", got, want.Jobs.Jobs)
	}
	if _, err := DecodeState(SalvageState(s, s.lsn, s.lsn+1, 5, s.time).Encode()); err != nil {
		t.Errorf("a state that was salvaged with fewer records is invalid: %v", err)
	}
}

func TestHoldsAgreeWithAnArray(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	type serials [60]uint64
	write := func(to *serials, holds []entry.Hold) {
		for _, h := range holds {
			for o := h.First; o < h.Next; o++ {
				to[o] = min(h.Serial, 1) * (h.Serial + uint64(o-h.First))
			}
		}
	}
	var holds []entry.Hold
	var want serials
	for range 2000 {
		var changes []entry.Hold
		for at := random.IntN(30); at < 40; at += random.IntN(20) {
			next := at + 1 + random.IntN(15)
			changes = append(changes, entry.Hold{First: meta.Offset(at), Next: meta.Offset(next), Serial: 100 * random.Uint64N(4)})
			at = next
		}
		from, end := random.IntN(10), 30+random.IntN(30)
		holds = replaceHolds(holds, changes, meta.Offset(from), meta.Offset(end))
		write(&want, changes)
		clear(want[:from])
		clear(want[end:])
		var got serials
		if write(&got, holds); got != want {
			t.Fatalf("after %v the holds are %v, want the serials %v", changes, holds, want)
		}
	}
}
