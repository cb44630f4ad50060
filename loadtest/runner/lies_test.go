package runner

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
)

const thousand = "loads: [{producers: 1, records: 1000, size: 64, in_flight: 100}]"

type storing = func() driver.Answer

// once is a system that treats one record in its own way.
func once(which uint64, lie func(storing) driver.Answer) *fake {
	return &fake{append: func(n uint64, store storing) driver.Answer {
		if n == which {
			return lie(store)
		}
		return store()
	}}
}

// showing is a system that shows readers something else than it has.
func showing(change func([]entry)) *fake {
	return &fake{show: func(_ bool, all []entry) []entry { change(all); return all }}
}

func TestEveryLieIsCaughtAndNamed(t *testing.T) {
	for _, n := range []uint64{0, 63, 64, 500, 999} {
		for name, c := range map[string]struct {
			system *fake
			want   verify.Verdict
		}{
			"loses": {
				once(n, func(storing) driver.Answer { return driver.Answer{Outcome: driver.Acked} }),
				verify.Verdict{Acked: 1000, Verified: 999, Lost: 1}},
			"repeats": {
				once(n, func(store storing) driver.Answer { store(); return store() }),
				verify.Verdict{Acked: 1000, Verified: 1000, Repeated: 1}},
			"repeats an unknown one": {
				once(n, func(store storing) driver.Answer { store(); store(); return driver.Answer{} }),
				verify.Verdict{Acked: 999, Verified: 999, Unknown: 1, Stored: 1, Repeated: 1}},
			"reorders": {
				showing(func(all []entry) { all[n].value, all[n^1].value = all[n^1].value, all[n].value }),
				verify.Verdict{Acked: 1000, Verified: 1000, Reordered: 1}},
			"tells a wrong offset": {
				once(n, func(store storing) driver.Answer { a := store(); a.At.Offset++; return a }),
				verify.Verdict{Acked: 1000, Verified: 1000, Reordered: 1}},
			"resurrects": {
				&fake{resurrect: true},
				verify.Verdict{Acked: 1000, Verified: 1000, Resurrected: 8}},
			"stores what it refused": {
				once(n, func(store storing) driver.Answer { store(); return driver.Answer{Outcome: driver.Refused} }),
				verify.Verdict{Acked: 999, Verified: 999, Refused: 1, Invented: 1}},
			"flips a bit": {
				showing(func(all []entry) { all[n].value[n%64] ^= 1 }),
				verify.Verdict{Acked: 1000, Verified: 999, Corrupt: 1, Lost: 1}},
		} {
			got := mustRun(t, c.system, thousand).Verdict
			if got.OK() || !strings.HasPrefix(got.String(), "WRONG: the read-back") {
				t.Errorf("%s, record %d: %s", name, n, &got)
			}
			got.Examples = nil
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("%s, record %d (-want +got):\n%s", name, n, diff)
			}
		}
	}
}

func TestAnUnknownOutcomeIsNoFailure(t *testing.T) {
	f := &fake{append: func(n uint64, store storing) driver.Answer {
		switch n % 10 {
		case 0:
			store()
			return driver.Answer{Err: errors.New("the answer was lost")}
		case 1:
			return driver.Answer{Err: errors.New("the request was lost")}
		case 2:
			return driver.Answer{Outcome: driver.Refused, Err: errors.New("no")}
		}
		return store()
	}}
	r := mustRun(t, f, "{history: true, loads: [{producers: 2, consumers: 2, records: 1000, shards: 3, keys: {count: 50}}]}")
	want := verify.Verdict{Acked: 701, Verified: 701, Refused: 100, Unknown: 200, Stored: 100}
	if diff := cmp.Diff(want, r.Verdict); diff != "" || !r.Verdict.OK() || len(r.Warnings) != 1 {
		t.Errorf("warnings %q; -want +got:\n%s", r.Warnings, diff)
	}
}

// hiding keeps the sixth record from consumers, or from all others.
func hiding(f *fake, fromConsumers bool) *fake {
	f.show = func(follow bool, all []entry) []entry {
		if follow == fromConsumers && len(all) > 5 {
			return slices.Delete(all, 5, 6)
		}
		return all
	}
	return f
}

func TestReadersAreAuditedToo(t *testing.T) {
	const live = "loads: [{producers: 1, consumers: 2, records: 100}]"
	for name, c := range map[string]struct {
		system *fake
		file   string
		lost   uint64
	}{
		"consumers miss a record":  {hiding(&fake{}, true), live, 2},
		"scanners miss a record":   {hiding(&fake{}, false), "loads: [{preload: 100KiB, scanners: 2}]", 3},
		"a record shown, and gone": {hiding(once(4, func(store storing) driver.Answer { store(); return driver.Answer{} }), false), live, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			if r, _ := Run(t.Context(), c.system, parse(t, c.file), Options{}); r.Verdict.Lost != c.lost {
				t.Errorf("%s: want %d lost: %+v", name, c.lost, r.Verdict)
			}
		})
	}
}

func TestAStaleTailIsNotLinearizable(t *testing.T) {
	f := &fake{tail: func(next uint64) uint64 { return next / 2 }}
	r := mustRun(t, f, "{history: true, duration: 1s, loads: [{producers: 1, rate: 200, preload: 10KiB}]}")
	if v := r.Verdict; v.OK() || v.Anomalies == 0 || v.Wrong() != v.Anomalies {
		t.Errorf("%+v", v)
	}
}

func TestWhatIsNotProvenIsSaid(t *testing.T) {
	for name, f := range map[string]*fake{
		"the read-back breaks off": {readErr: errors.New("gone")},
		"all is refused":           {append: func(uint64, storing) driver.Answer { return driver.Answer{Outcome: driver.Refused} }},
		"answers come twice":       {twice: true},
		"an answer never comes":    once(500, func(storing) driver.Answer { return driver.Answer{Err: errSilence} }),
	} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := Run(t.Context(), f, parse(t, thousand), Options{})
			if v := r.Verdict; v.OK() || !strings.HasPrefix(v.String(), "NOT PROVEN") {
				t.Errorf("%s: %+v", name, v)
			}
		})
	}
}
