//go:build system

package local

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

var programs cluster.Programs

func TestMain(m *testing.M) { os.Exit(programs.Test("../../..", m.Run)) }

// started starts the cluster of an example, or of a file's text.
func started(t *testing.T, file string) (*System, workload.Workload) {
	t.Helper()
	t.Parallel()
	w, err := workload.Open(file)
	if err != nil {
		w, err = workload.Parse([]byte(file))
	}
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	s, err := Start(t.Context(), Options{Programs: programs, Dir: dir}, w)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		err := s.Close()
		if left, _ := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("%v is left: %v", left, err)
		}
	})
	return s, w
}

func verified(t *testing.T, s *System, w workload.Workload, o runner.Options) *runner.Result {
	t.Helper()
	r, err := runner.Run(t.Context(), s, w, o)
	if err != nil || !r.Verdict.OK() {
		t.Fatalf("%+v: %v", r.Verdict, err)
	}
	return r
}

// A real SIGSTOP of 15 s, with two records in flight of 8,500. A slower machine can only
// make the latency longer.
func TestCoordinatedOmission(t *testing.T) {
	s, w := started(t, "stall")
	l := verified(t, s, w, runner.Options{}).Loads[0]
	t.Logf("p50 %s, p99.9 %s", l.Ack.P50, l.Ack.P999)
	if least := 10 * time.Second; l.Ack.P999 < least || l.EndToEnd.P999 < least {
		t.Errorf("p99.9 is %s, and end to end %s: the stall is hidden", l.Ack.P999, l.EndToEnd.P999)
	}
}

func TestThreeNodesUnderFaults(t *testing.T) {
	s, w := started(t, `
duration: 5s
history: true
cluster: {nodes: 3, flags: {wal-budget: 64MiB}}
loads: [{shards: 2, producers: 2, consumers: 1, rate: 400, keys: {count: 100}}]
faults:
  - {kind: clock-jump, at: 0s, for: 300ms, nodes: [1], by: 1h}
  - {kind: disk-full, at: 0s, for: 300ms, nodes: [2]}
  - {kind: partition, at: 500ms, for: 1s, nodes: [2]}
  - {kind: kill, at: 2s, for: 200ms, nodes: [1]}
  - {kind: power-loss, at: 3s, for: 200ms, nodes: [3]}`)
	before := s.Processes()
	r := verified(t, s, w, runner.Options{})
	if after := s.Processes(); len(r.Faults) != 5 || len(r.History.Tails) == 0 || after[0] == before[0] || after[2] == before[2] {
		t.Errorf("faults %v, %d tails; processes %v and then %v", r.Faults, len(r.History.Tails), before, after)
	}
}

func TestAHistoryHoldsFencesAndConditionalAppends(t *testing.T) {
	s, w := started(t, "{duration: 4s, history: true, loads: [{producers: 1, rate: 10}]}")
	h := verified(t, s, w, runner.Options{}).History
	var lines strings.Builder
	if err := h.WriteS2(&lines, h.Logs()[0]); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"set_fencing_token":"client-0"`, `"match_seq_num":0`, "ReadSuccess"} {
		if !strings.Contains(lines.String(), want) {
			t.Errorf("no %s in\n%s", want, &lines)
		}
	}
}

// The twin: brokers that acknowledge before they sync do lose records with the power.
//
// The log has its default budget. With 64 MiB, the stream that the runner deletes during its
// preparation causes a checkpoint within a second, and a checkpoint syncs the log. The preload
// takes several writes, because the power loss keeps some unsynced writes whole.
func TestARealLossDoesNotPass(t *testing.T) {
	s, w := started(t, `
duration: 1s
cluster: {flags: {wal-file-size: 9MiB, fsync: periodic, fsync-interval: 1h}}
loads: [{producers: 1, rate: 400, preload: 4MiB}]
faults: [{kind: power-loss, at: 500ms, for: 100ms}]`)
	r, err := runner.Run(t.Context(), s, w, runner.Options{Keep: true})
	if v := r.Verdict; v.OK() || v.Lost == 0 || len(r.Faults) != 1 {
		t.Errorf("%+v: %v", v, err)
	}
}

// Acknowledgements that wait for the object store show what happens to it.
func TestFaultsOfTheStoreAreFelt(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"store-slow, by: 2s", "store-failing", "store-gone"} {
		t.Run(fault, func(t *testing.T) {
			s, w := started(t, "{duration: 2s, loads: [{producers: 1, rate: 50, ack: archive}], faults: [{for: 2s, kind: "+fault+"}]}")
			r := verified(t, s, w, runner.Options{})
			if got := r.Loads[0].Ack.Max; got < w.Duration*3/4 {
				t.Errorf("no record waited longer than %s", got)
			}
		})
	}
}

func TestEveryKindOfLoadAndWhatItTakes(t *testing.T) {
	s, w := started(t, `
loads:
  - {shards: 3, producers: 2, consumers: 2, records: 5000, keys: {count: 100}, payload: text, compression: zstd, batch_bytes: 4KiB, linger: 1ms}
  - {producers: 1, records: 20, size: 1MiB, ack: archive}
  - {producers: 1, consumers: 1, records: 500, ack: none}
  - {producers: 1, consumers: 1, records: 500, ack: leader}
  - {streams: 50, producers: 1, records: 500, in_flight: 1}
  - {preload: 32MiB, cold: true, scanners: 2}`)
	r := verified(t, s, w, runner.Options{BeforeVerify: func(ctx context.Context, _ []driver.Stream) error {
		if err := s.Kill(0); err != nil {
			return err
		}
		return s.Restart(ctx, 0)
	}})
	p := r.Processes[0]
	if c := p.Counted; p.CPUSeconds == 0 || p.PeakAnonymous == 0 || p.PeakMemory <= p.PeakAnonymous || p.DataBytes == 0 || c == nil || c.Fsyncs < 10 || c.StoreRequests == 0 || c.StoreWritten < 20<<20 {
		t.Errorf("%+v, %+v", p, c)
	}
}

func TestAWrongFlagIsToldAtOnce(t *testing.T) {
	w, _ := workload.Open("latency")
	w.Cluster.Flags = map[string]string{"fsnyc": "commit"}
	if _, err := Start(t.Context(), Options{Programs: programs, Dir: t.TempDir()}, w); err == nil || !strings.Contains(err.Error(), "fsnyc") {
		t.Error(err)
	}
}
