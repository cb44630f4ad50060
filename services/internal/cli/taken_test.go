package cli_test

import (
	"os/exec"
	"strings"
	"testing"
)

func TestAGroupCommitsOnlyWhatThePipeHasTaken(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	good(t, s.address, strings.Repeat("line\n", 5000), "append", "p/s")
	for group, c := range map[string]struct {
		pipeline string
		left     int
	}{
		"head":        {"read p/s --group head | head -3", 5000},
		"late":        {"read p/s --group late | (sleep 2; head -3)", 5000},
		"follow":      {"read p/s --group follow -f | head -3", 5000},
		"limit":       {"read p/s --group limit -n 3 | head -3", 4997},
		"all":         {"read p/s --group all | wc -l", 0},
		"member-head": {"consume p/s --group member-head --wait 2s | head -3", 5000},
		"member-all":  {"consume p/s --group member-all --wait 2s | wc -l", 0},
	} {
		out, err := exec.Command("sh", "-c", "VARVE_SERVER="+s.address+" "+binary+" "+c.pipeline).CombinedOutput()
		if err != nil {
			t.Fatalf("varve %s: %v: %s", c.pipeline, err, out)
		}
		if left := strings.Count(good(t, s.address, "", "read", "p/s", "--group", group, "--no-commit"), "\n"); left != c.left {
			t.Errorf("after varve %s, the group has %d records left, want %d; output: %s", c.pipeline, left, c.left, out)
		}
	}
}

func TestConsumeFailsAtTrimmedRecords(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	good(t, s.address, "a\nb\nc\n", "append", "p/s")
	good(t, s.address, "", "consume", "p/s", "--group", "g", "-n", "1")
	good(t, s.address, "", "trim", "p/s", "2")
	if r := varve(t, s.address, "", "consume", "p/s", "--group", "g", "-n", "1"); r.code != 1 || !strings.Contains(r.err, "--skip-trimmed") {
		t.Errorf("consume after a trim = %+v, want exit code 1 and the advice --skip-trimmed", r)
	}
	if r := varve(t, s.address, "", "consume", "p/s", "--group", "g", "-n", "1", "--skip-trimmed"); r.code != 0 || r.out != "c\n" {
		t.Errorf("consume --skip-trimmed = %+v, want the record c", r)
	}
}

func TestAWorkerStopsWhenItsPipeIsClosed(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	good(t, s.address, strings.Repeat("job\n", 1000), "append", "p/s")
	pipeline := "VARVE_SERVER=" + s.address + " " + binary + " queue work p/s --group q --max-attempts 1 --outage-grace 0 --wait 2s --exec 'cat; echo' | head -3"
	out, err := exec.Command("sh", "-c", pipeline).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "the worker stops") {
		t.Fatalf("%s: %v, want a worker that stops; output: %.500s", pipeline, err, out)
	}
	if letters := good(t, s.address, "", "queue", "dead", "list", "p/s", "--group", "q"); strings.Contains(letters, "job") {
		t.Errorf("the closed pipe made dead letters: %.500s", letters)
	}
}
