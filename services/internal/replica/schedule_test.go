package replica

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta/entry"
)

// Rows: Q7
func TestAScheduleMatchesItsGoldenFiles(t *testing.T) {
	_, n := lone(t, Twins{})
	n.append(plain(strings.Split("0123456789", "")...))
	n.place(Propose{Group: "q", Detail: asQueue()})
	want := entry.QueuePayload{Group: "q", Settings: asQueue().Queue, Ranges: []entry.Range{done(0, 2)}, Schedule: &entry.ScheduleChange{
		Schedule: entry.Schedule{Sequence: 1, Released: entry.Due{Time: 1e15, Offset: 4}, Spans: []entry.Span{{First: 2, Next: 8, Count: 5, Earliest: 2e15}}},
		Deferred: []entry.Range{done(2, 8)}, Reopened: []entry.Range{done(4, 5)},
	}}
	want.Settings.Options = entry.QueueOptions{TimeoutMillis: 5000, Ordered: true}
	p := n.progress("q")
	p.Bytes = golden.File(t, 3, "queue-schedule.hex", want.AppendTo(nil))
	if got, err := entry.DecodeQueue(p.Bytes); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("the entry decodes to %+v (error %v), want %+v", got, err, want)
	}
	if first, again := n.submit(p), n.submit(p); first.Err != nil || !errors.Is(again.Err, ErrQueueChanged) {
		t.Fatalf("the change got %v and its repetition %v, want only that refused", first.Err, again.Err)
	}
	state := golden.File(t, 3, "state-schedule.hex", n.r.d.state.Encode())
	s, err := DecodeState(state)
	if err != nil || !bytes.Equal(s.Encode(), state) || s.table.groupBytes != n.r.d.state.table.groupBytes {
		t.Fatalf("the state changes when it is decoded: %v", err)
	}
	if got := s.Positions("q")[0]; got.Offset != 2 || got.Unfinished(0, 10) != 8 || got.Queue.Settings != want.Settings {
		t.Errorf("the position is %d with %+v, want 2 with 8 unfinished records", got.Offset, got.Queue)
	}
	if _, err := DecodeState(SalvageState(s, s.lsn, s.lsn+1, 5, s.time).Encode()); err != nil {
		t.Errorf("a state that was salvaged with fewer records is invalid: %v", err)
	}
}
