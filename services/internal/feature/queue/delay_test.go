package queue

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

func TestDelaySetBacksOff(t *testing.T) {
	backoff := Settings{RetryDelay: time.Second, MaxRetryDelay: time.Minute}
	for _, c := range []struct {
		name        string
		settings    Settings
		failures    uint16
		settlement  Settlement
		least, most time.Duration
	}{
		{"no back-off", Settings{}, 0, Settlement{Duration: time.Hour}, time.Hour, time.Hour},
		{"first failure", backoff, 0, Settlement{}, time.Second, 1500 * time.Millisecond},
		{"fourth failure", backoff, 3, Settlement{}, 8 * time.Second, 12 * time.Second},
		{"longest delay", backoff, 900, Settlement{}, 40 * time.Second, time.Minute},
		{"worker asks for longer", backoff, 0, Settlement{Duration: time.Hour}, time.Hour, time.Hour},
		{"back-off on", backoff, 0, Settlement{Duration: time.Hour, UseBackoff: On}, time.Second, 1500 * time.Millisecond},
		{"back-off off", backoff, 3, Settlement{UseBackoff: Off}, 0, 0},
	} {
		d := newDelaySet(entry.Schedule{}, 1, mutations{})
		d.configure(c.settings.stored())
		s := &slot{failures: c.failures}
		for serial := range uint64(20) {
			s.lease.serial = serial
			if got := d.retryDelay(s, &c.settlement); got < c.least || got > c.most {
				t.Errorf("%s: delay = %s, want %s to %s", c.name, got, c.least, c.most)
			}
		}
	}
}

func TestDelaySetReleasesOnlyDueRecords(t *testing.T) {
	record := entry.Due{Time: 100, Offset: 5}
	for _, c := range []struct {
		name             string
		now, skew, dueBy meta.Micros
		cursor           meta.Offset
		released         bool
		untilDue         meta.Micros
	}{
		{name: "early", now: 99, dueBy: never, cursor: 6, untilDue: 1},
		{name: "due", now: 100, dueBy: never, cursor: 6, released: true},
		{name: "clock of due times is ahead", now: 90, skew: 10, dueBy: never, cursor: 6, released: true},
		{name: "clock of due times is behind", now: 100, skew: -10, dueBy: never, cursor: 6, untilDue: 10},
		{name: "an earlier record goes first", now: 100, dueBy: 99, cursor: 6},
		{name: "not below the cursor", now: 100, dueBy: never, cursor: 5},
	} {
		d := newDelaySet(entry.Schedule{}, 0, mutations{})
		st := State{Now: c.now + c.skew}
		d.observe(c.now, &st)
		d.add(record, false)
		if got := d.untilNextDue(c.now); got != c.untilDue {
			t.Errorf("%s: time until due = %d, want %d", c.name, got, c.untilDue)
		}
		if _, released := d.release(c.now, c.dueBy, c.cursor); released != c.released {
			t.Errorf("%s: released = %t, want %t", c.name, released, c.released)
		}
	}
}

func TestDelaySetWritesOnlyWhatTheShardCanStore(t *testing.T) {
	for _, c := range []struct {
		name     string
		crowded  bool
		sequence uint64
		want     bool
	}{
		{name: "first schedule", want: true},
		{name: "first schedule in a crowded shard", crowded: true},
		{name: "later schedule in a crowded shard", crowded: true, sequence: 1, want: true},
	} {
		d := newDelaySet(entry.Schedule{Sequence: c.sequence}, 0, mutations{})
		d.countRemoved(1, c.crowded)
		if got := d.dirty(); got != c.want {
			t.Errorf("%s: the count of removed records is written: %t, want %t", c.name, got, c.want)
		}
	}
}
