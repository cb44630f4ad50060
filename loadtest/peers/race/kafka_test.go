//go:build system

package main

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/loadtest/cluster"
)

// TestVarveThroughKafka runs two trials of the comparison with Kafka on Varve alone, which needs no JVM.
func TestVarveThroughKafka(t *testing.T) {
	t.Chdir("../../..")
	var table strings.Builder
	args := []string{"-alone", "-only=^topic-(catch-up/read|start)", "-rounds=1", "-scale=0.002",
		"-varve", cluster.Binary(t), "-dir", t.TempDir(), "-tmpfs", t.TempDir()}
	if err := run(t.Context(), args, &table, t.Output()); err != nil {
		t.Fatalf("%v\n%s", err, &table)
	}
}

// TestOrdinaryLoadsOnVarve runs every ordinary load over TLS. It leaves out the rows of processor time, which
// may be zero in such a short run, and those of written bytes, which need a block device.
func TestOrdinaryLoadsOnVarve(t *testing.T) {
	t.Chdir("../../..")
	var table strings.Builder
	args := []string{"-alone", "-only=^ordinary-.*/(syncs|e2e-p99|read|rate)/", "-rounds=1", "-scale=0.002", "-duration=200ms", "-sustain=200ms",
		"-varve", cluster.Binary(t), "-dir", t.TempDir(), "-tmpfs", t.TempDir()}
	if err := run(t.Context(), args, &table, t.Output()); err != nil {
		t.Fatalf("%v\n%s", err, &table)
	}
	if want := "p99 in ms of each period"; !strings.Contains(table.String(), want) {
		t.Errorf("the output lacks %q:\n%s", want, &table)
	}
}
