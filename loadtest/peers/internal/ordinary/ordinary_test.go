package ordinary

import (
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestOnlyTheAcknowledgedRecordsPassTheCheck(t *testing.T) {
	record := func(partition int32, offset int64, key, value string) *kgo.Record {
		return &kgo.Record{Partition: partition, Offset: offset, Key: []byte(key), Value: []byte(value)}
	}
	a, b, c := record(0, 0, "k", "a"), record(0, 1, "k", "b"), record(1, 0, "k", "c")
	for _, test := range []struct {
		name string
		read []*kgo.Record
		ends []int64
		want string // A part of the error, or empty.
	}{
		{"all records", []*kgo.Record{c, a, b}, []int64{2, 1}, ""},
		{"the first is lost", []*kgo.Record{b, c}, []int64{2, 1}, "read offset 1, want 0"},
		{"the last is lost", []*kgo.Record{a, c}, []int64{2, 1}, "1 records were read, but 2"},
		{"delivered twice", []*kgo.Record{a, a, c}, []int64{2, 1}, "read offset 0, want 1"},
		{"stored twice in place of another", []*kgo.Record{a, record(0, 1, "k", "a"), c}, []int64{2, 1}, "differ"},
		{"stored again at the end", []*kgo.Record{a, b, c}, []int64{3, 1}, "the next offset is 3"},
		{"swapped", []*kgo.Record{record(0, 0, "k", "b"), record(0, 1, "k", "a"), c}, []int64{2, 1}, "differ"},
		{"in the wrong partition", []*kgo.Record{record(0, 0, "k", "c"), b, record(1, 0, "k", "a")}, []int64{2, 1}, "differ"},
		{"a changed key", []*kgo.Record{a, b, record(1, 0, "x", "c")}, []int64{2, 1}, "partition 1: the records"},
		{"a changed value", []*kgo.Record{a, b, record(1, 0, "k", "x")}, []int64{2, 1}, "partition 1: the records"},
	} {
		t.Run(test.name, func(t *testing.T) {
			seed := maphash.MakeSeed()
			acked, read := newLedger(seed, 2), newLedger(seed, 2)
			for _, r := range []*kgo.Record{b, c, a} { // The answers of different producers come in any order.
				acked.add(r)
			}
			var err error
			for _, r := range test.read {
				err = cmp.Or(err, read.addRead(r))
			}
			err = cmp.Or(err, acked.checkRead(read), acked.checkEnds(test.ends))
			if err == nil {
				if test.want != "" {
					t.Errorf("the check passed, want an error with %q", test.want)
				}
				return
			}
			if test.want == "" || !strings.Contains(err.Error(), test.want) {
				t.Errorf("error = %v, want %q", err, test.want)
			}
		})
	}
}

func TestTheScheduleHasTheRate(t *testing.T) {
	for _, test := range []struct {
		rate     int
		duration time.Duration
		records  int
	}{
		{1000, 20 * time.Second, 20_000},
		{5000, 10 * time.Minute, 3_000_000},
		{1000, time.Millisecond, serviceProducers},
	} {
		s := newSchedule(test.rate, test.duration)
		if got := s.slots * serviceProducers; got != test.records {
			t.Errorf("%d a second for %v = %d records, want %d", test.rate, test.duration, got, test.records)
		}
		for slot := range s.slots {
			if got := int(s.due(slot) / s.length); got != slot {
				t.Fatalf("the record of slot %d is due in slot %d", slot, got)
			}
		}
	}
}

func TestADamagedValueHasNoDueTime(t *testing.T) {
	value := func(due time.Duration) []byte {
		v := make([]byte, serviceValueBytes)
		binary.BigEndian.PutUint64(v, uint64(due))
		return v
	}
	s := newSchedule(1000, time.Minute)
	if got, err := s.dueOf(value(time.Second)); got != time.Second {
		t.Errorf("due time = %v (error %v), want 1s", got, err)
	}
	for name, damaged := range map[string][]byte{"empty": nil, "before the run": value(-1), "after the run": value(time.Minute)} {
		if _, err := s.dueOf(damaged); err == nil {
			t.Errorf("a value that is %s was accepted", name)
		}
	}
}

// The p99 of a run is that of all its records, and not the median or the mean of its periods.
func TestDelaysCountInThePeriodInWhichTheyWereDue(t *testing.T) {
	readers := make([]Delays, 2)
	for i := range 300 {
		due := time.Duration(i) * Period / 100
		slow := time.Millisecond
		if 190 <= i && i < 200 { // These are read in the third period.
			slow = Period
		}
		readers[0].add(due, time.Millisecond)
		readers[1].add(due, slow)
	}
	all := mergeDelays(readers)
	if got, want := all.ByPeriod(99), []time.Duration{time.Millisecond, Period, time.Millisecond}; !slices.Equal(got, want) {
		t.Errorf("p99 by period = %v, want %v", got, want)
	}
	if got := all.Percentile(99); got != Period {
		t.Errorf("p99 of the run = %v, want %v", got, Period)
	}
	if got := all.Percentile(50); got != time.Millisecond {
		t.Errorf("p50 of the run = %v, want 1ms", got)
	}
}
