package runner

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/leak"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/workload"
	"github.com/varve-io/varve/sdk/batch"
)

func TestMain(m *testing.M) { leak.Main(m) }

func parse(t testing.TB, file string) workload.Workload {
	t.Helper()
	w, err := workload.Parse([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func mustRun(t testing.TB, target driver.Target, file string) *Result {
	t.Helper()
	r, err := Run(t.Context(), target, parse(t, file), Options{})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestEverythingIsCounted(t *testing.T) {
	f := &fake{}
	r := mustRun(t, f, `
history: true
loads:
  - {streams: 3, shards: 4, producers: 2, consumers: 2, records: 5003, size: 100, in_flight: 37, keys: {count: 99, distribution: zipf}}
  - {streams: 2, scanners: 3, preload: 100KiB}`)
	live, scans := r.Loads[0], r.Loads[1]
	got := []uint64{live.Appended.Records, live.Appended.Bytes, live.Consumed.Records, uint64(live.Ack.Count), uint64(live.EndToEnd.Count), scans.Scanned.Records, r.Verdict.Verified}
	if want := []uint64{5003, 500300, 10006, 5003, 10006, 600, 5003 + 3 + 200}; !slices.Equal(got, want) || !r.Verdict.OK() {
		t.Errorf("got %v, want %v; %s", got, want, &r.Verdict)
	}
	if len(f.streams) > 0 {
		t.Errorf("%d streams are left", len(f.streams))
	}
}

// In made-up time, with a system that takes 10 ms a record, every figure is known.
func TestFiguresAreExact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{append: func(_ uint64, store storing) driver.Answer { time.Sleep(10 * time.Millisecond); return store() }}
		l := mustRun(t, f, "loads: [{producers: 2, in_flight: 1, records: 200}]").Loads[0]
		if l.Appended.RecordsPerSecond != 200 || l.Ack.P50.Round(100*time.Microsecond) != 10*time.Millisecond {
			t.Errorf("%+v, p50 %s", l.Appended, l.Ack.P50)
		}
	})
}

func TestARecordThatWaitsHidesNoLaterOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := once(0, func(storing) driver.Answer { return driver.Answer{Err: errSilence} })
		r, _ := Run(t.Context(), f, parse(t, "{duration: 1s, timeout: 1s, loads: [{producers: 1, in_flight: 8}]}"), Options{})
		if n := r.Loads[0].Appended.Records; n != 7 {
			t.Errorf("%d records count as appended, want 7", n)
		}
	})
}

func TestWarmupIsVerifiedAndNotMeasured(t *testing.T) {
	r := mustRun(t, &fake{}, "{warmup: 100ms, duration: 200ms, loads: [{producers: 3, rate: 10000}]}")
	if n := r.Loads[0].Ack.Count; n != 2000 || r.Verdict.Verified != 3000 {
		t.Errorf("%d measured of %d verified, want 2000 of 3000", n, r.Verdict.Verified)
	}
}

// One record is in flight when the system freezes; a thousand are held up.
func TestAStallShowsInEveryRecordThatItHeldUp(t *testing.T) {
	r := mustRun(t, &fake{}, "{duration: 1s, loads: [{producers: 1, consumers: 1, rate: 1000, in_flight: 1}], faults: [{kind: pause, for: 1s}]}")
	l, stall := r.Loads[0], r.Workload.Faults[0].For
	if l.Ack.Count != 1000 || l.Ack.P90 < stall/2 || l.EndToEnd.P90 < stall/2 || len(r.Faults) != 1 {
		t.Errorf("%d records; p90 %s, end to end %s; faults %v", l.Ack.Count, l.Ack.P90, l.EndToEnd.P90, r.Faults)
	}
}

func TestTheWindowBoundsWhatIsSentAndTheRestIsMissed(t *testing.T) {
	f := &fake{append: func(uint64, storing) driver.Answer { return driver.Answer{Err: errSilence} }}
	r, err := Run(t.Context(), f, parse(t, "{duration: 100ms, timeout: 2s, loads: [{producers: 1, rate: 1000, in_flight: 7}]}"), Options{})
	if !errors.Is(err, ErrStalled) || r.Verdict.Unknown != 7 || r.Loads[0].Missed != 93 {
		t.Errorf("%d unknown and %d missed, want 7 and 93: %v", r.Verdict.Unknown, r.Loads[0].Missed, err)
	}
}

func TestARunThatBreaksOffTellsHowFarItCame(t *testing.T) {
	f := &fake{limit: 40}
	r, err := Run(t.Context(), f, parse(t, "loads: [{streams: 100, producers: 1, records: 100}]"), Options{})
	if n := r.Loads[0].Streams; err == nil || n != 40 || r.Verdict.OK() || len(f.streams) > 0 {
		t.Errorf("stopped at %d, %d are left: %v", n, len(f.streams), err)
	}
}

func TestAFaultThatCannotHappenEndsTheRun(t *testing.T) {
	w := parse(t, "{duration: 1h, loads: [{producers: 1, rate: 10}], faults: [{kind: kill, for: 1s}]}")
	for _, target := range []driver.Target{&fake{}, struct{ driver.Target }{&fake{}}} {
		if _, err := Run(t.Context(), target, w, Options{}); !errors.Is(err, errors.ErrUnsupported) {
			t.Error(err)
		}
	}
}

func TestAnInterruptLeavesNothingAndAccusesNobody(t *testing.T) {
	for _, phase := range []string{"creating streams", "preloading", "opening clients", "warming up", "measuring", "draining"} {
		ctx, cancel := context.WithCancel(t.Context())
		f, w := &fake{}, parse(t, "{warmup: 10ms, duration: 10ms, loads: [{producers: 2, consumers: 1, scanners: 1, rate: 1000}]}")
		r, err := Run(ctx, f, w, Options{Progress: func(s Status) {
			if s.Phase == phase {
				cancel()
			}
		}})
		cancel()
		if !errors.Is(err, context.Canceled) || r.Verdict.OK() || r.Verdict.Wrong() > 0 || len(f.streams) > 0 {
			t.Errorf("%s: %d streams are left; %+v: %v", phase, len(f.streams), r.Verdict, err)
		}
	}
}

func TestOnlyTextCompresses(t *testing.T) {
	for payload, want := range map[string][2]float64{"random": {0.95, 1.05}, "text": {3, 12}} {
		s := newSource(newLoad(workload.Load{Size: workload.Fixed(1024), Payload: payload}, 1), 1, 0)
		records := make([]batch.Record, 256)
		for i := range records {
			records[i].Value = slices.Clone(s.next(1)[0].Value)
		}
		packed, err := new(batch.Codec).Encode(records, batch.Zstd, batch.NoProducer())
		if ratio := 256 * 1024 / float64(len(packed)); err != nil || ratio < want[0] || ratio > want[1] {
			t.Errorf("%s compresses %.2f times, want %v: %v", payload, ratio, want, err)
		}
	}
}
