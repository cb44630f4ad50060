//go:build soak && system

package main

import (
	"errors"
	"flag"
	"strings"
	"testing"

	"github.com/varve-io/varve/loadtest/cluster"
)

var whole = flag.Bool("whole", false, "try every row of `make compare`, not a few")

// TestShortRace checks only that each row gets a result, because the values depend on the machine.
func TestShortRace(t *testing.T) {
	t.Chdir("../../..")
	// These rows end after a number of records. In a short timed run, a busy machine may acknowledge none.
	only, duration := `^(fan-out-100/read|idle/memory|catch-up/.*)/1-node/nats-default$`, "100ms"
	if *whole {
		only, duration = "", "5s" // NATS with fsync can take 2 seconds to acknowledge a batch of small records.
	}
	args := []string{"-only", only, "-rounds=1", "-duration", duration, "-jvm-warmup", duration, "-sustain", duration, "-scale=0.002",
		"-varve", cluster.Binary(t), "-dir", t.TempDir()}
	var names, table strings.Builder
	if err := run(t.Context(), append(args, "-list"), &names, t.Output()); err != nil {
		t.Fatal(err)
	}
	if err := run(t.Context(), args, &table, t.Output()); err != nil && !errors.Is(err, errShort) {
		t.Fatal(err)
	}
	t.Log("\n" + table.String())
	want := len(strings.Fields(strings.ReplaceAll(names.String(), traceRow, "")))
	want -= strings.Count(names.String(), "/"+string(syncRate)+"/") // Only Varve has this figure.
	if got := strings.Count(table.String(), " x ("); got != want {
		t.Errorf("%d of %d rows have a ratio", got, want)
	}
}
