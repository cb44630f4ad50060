package cli_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/varve-io/varve/loadtest/runner"
)

func TestBench(t *testing.T) {
	t.Parallel()
	s, dir := dev(t, "--data", t.TempDir()), t.TempDir()
	file := filepath.Join(dir, "mine.yaml")
	if err := os.WriteFile(file, []byte(good(t, "", "", "bench", "latency", "--print", "--rate", "200", "--warmup", "0")), 0o600); err != nil {
		t.Fatal(err)
	}
	var r runner.Result
	if err := json.Unmarshal([]byte(good(t, s.address, "", "bench", file, "--duration", "500ms", "--json", "--out", dir, "--export-history", dir)), &r); err != nil {
		t.Fatal(err)
	}
	hasMemory := runtime.GOOS == "linux" // On macOS, a server without cgo does not report its memory.
	if r.Loads[0].Ack.Count != 100 || !r.Verdict.OK() || len(r.Processes) != 1 || hasMemory && r.Processes[0].PeakMemory == 0 {
		t.Errorf("%+v", r)
	}
	for pattern, want := range map[string]string{"report.txt": "\nverified: ", "report.json": `"ok":true`, "report.html": "<svg", "*-steady-1.0.jsonl": "AppendSuccess"} {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern))
		if text, err := os.ReadFile(strings.Join(paths, " ")); !strings.Contains(string(text), want) {
			t.Errorf("%s has no %q: %v", pattern, want, err)
		}
	}

	p := begin(t, s.address, nil, "bench", file, "--duration", "1h")
	p.says("measuring")
	p.signal(syscall.SIGINT)
	if code := p.end(); code != 1 {
		t.Errorf("an interrupted run ends with %d: %s", code, p.err.String())
	}
	if left := good(t, s.address, "", "stream", "list", "bench"); strings.Contains(left, "steady") || strings.Contains(left, "contest") {
		t.Errorf("streams are left:\n%s", left)
	}

	for args, want := range map[string]string{"nothing": "one of the examples", "stall": "go run ./loadtest stall", "latency --size 1": "want 32 to"} {
		if r := varve(t, s.address, "", strings.Fields("bench "+args)...); r.code != 2 || !strings.Contains(r.err, want) {
			t.Errorf("bench %s: %+v", args, r)
		}
	}
}
