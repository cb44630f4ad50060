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
