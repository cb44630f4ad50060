package report

import (
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/usage"
	"github.com/varve-io/varve/loadtest/runner/verify"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

func result() *runner.Result {
	return &runner.Result{
		Workload: workload.Workload{Name: "<script>", Loads: []workload.Load{{Producers: 1}}},
		Seconds:  2,
		Loads: []runner.LoadResult{{
			Name: "a", Appended: runner.Throughput{Records: 3000, RecordsPerSecond: 1500, BytesPerSecond: 1 << 20},
			Ack:      runner.Latency{Count: 3000, Mean: 1234567, Curve: []runner.Percentile{{Percent: 90, Value: time.Millisecond}}},
			Timeline: []runner.Interval{{Seconds: 1}, {Seconds: 2, Appended: 3000, AckP50: time.Millisecond}},
		}},
		Faults:    []runner.FaultResult{{Fault: "pause", From: 0, To: 5}},
		Processes: []usage.Process{{Name: "node", CPUSeconds: 1, PeakMemory: 1 << 30, Disk: &usage.Disk{}}},
		Verdict:   verify.Verdict{Acked: 3000, Verified: 3000},
	}
}

// says writes a report, and looks for texts in it, however they are spaced.
func says(t *testing.T, write func(io.Writer, *runner.Result) error, r *runner.Result, texts ...string) string {
	t.Helper()
	var out strings.Builder
	if err := write(&out, r); err != nil {
		t.Fatal(err)
	}
	for _, want := range texts {
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
	return out.String()
}

func TestText(t *testing.T) {
	says(t, Text, result(), "a: appended 1,500 1.0 MiB 3,000", "a: ack * 1.23ms", "not corrected for coordinated omission",
		"node 0.50 1.0 GiB - 0 B 0 B - - - -", "whole run 3,000 3,000 0 0 0 0 0 0 0 0 verified:")
}

func TestNoZeroIsPrintedThatIsNotProven(t *testing.T) {
	r := result()
	r.Verdict.Unproven = []string{"the read-back broke off"}
	says(t, Text, r, "? ? ? ? ? ? NOT PROVEN: the read-back broke off")
	says(t, HTML, r, `class="verdict">NOT PROVEN`)
	says(t, JSON, r, `"ok":false`)
}

func TestThePageStandsAlone(t *testing.T) {
	page := says(t, HTML, result(), ">p90<", ">1ms<", `d="M235.3 200h0L470.6 3.9"`, `<rect x="0" width="480"`)
	if bad := regexp.MustCompile(`<script|src=|href=|url\(|NaN|Inf|ZgotmplZ`).FindString(page); bad != "" || strings.Count(page, "<svg") != 3 {
		t.Errorf("%q, and %d plots", bad, strings.Count(page, "<svg"))
	}
	says(t, HTML, &runner.Result{}, "NOT PROVEN")
}
