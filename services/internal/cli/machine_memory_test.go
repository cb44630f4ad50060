package cli_test

import (
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"
)

// gaugeAt returns the value of a metric without labels.
func gaugeAt(t *testing.T, address, name string) (value float64) {
	t.Helper()
	page := awaitPage(t, "http://"+address+"/metrics", http.StatusOK, "\n"+name+" ")
	_, rest, _ := strings.Cut(page, "\n"+name+" ")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		t.Fatalf("reading %s: %v", name, err)
	}
	return value
}

func TestBrokersWithoutALimitShareTheMemoryOfTheMachine(t *testing.T) {
	const softLimit = "go_gc_gomemlimit_bytes"
	alone := dev(t, "--data", t.TempDir(), "--wal-budget", "64MiB")
	if ratio := gaugeAt(t, alone.address, "varve_memory_used_ratio"); ratio <= 0 {
		t.Errorf("varve_memory_used_ratio = %v, want more than 0", ratio)
	}
	whole := gaugeAt(t, alone.address, softLimit)

	port := freePortRange(t)
	address := func(n int) string { return fmt.Sprintf("127.0.0.1:%d", port+n) }
	settings := []string{"VARVE_BROKERS=3", "VARVE_DATA=" + t.TempDir(), "VARVE_WAL_BUDGET=64MiB", "VARVE_LISTEN=" + address(0)}
	p := begin(t, "", settings, "dev")
	defer func() {
		p.signal(syscall.SIGTERM)
		p.end()
	}()
	p.says("varve is ready at ")
	for i := range 3 {
		if part := gaugeAt(t, address(i), softLimit); part > whole/3+1<<20 {
			t.Errorf("broker %d has a soft limit of %v, want at most a third of %v", i+1, part, whole)
		}
	}
}
