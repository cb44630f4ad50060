//go:build kafka && system && soak

package kafka

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestLagExporter runs the Kafka metrics receiver of the OpenTelemetry Collector.
func TestLagExporter(t *testing.T) {
	t.Parallel()
	exporter := filepath.Join(t.TempDir(), "lag")
	output(t, exec.CommandContext(t.Context(), "go", "-C", "testdata/lag", "build", "-trimpath", "-o", exporter))
	c := startCluster(t, 3, nil)
	m, d := newTopic("t", 2), franzDriver(t, c.bootstrap)
	d.do(t, request{Op: "create", Topic: "t", Count: 2, Retention: "-1"})
	c.awaitTopic(t, "t", 2)
	m.produce(t, d, "none")
	d.do(t, request{Op: "join", Member: "a", Group: "g", Topic: "t"})
	awaitPositions(t, c, "t", "g", m.ends)
	d.do(t, request{Op: "leave", Member: "a"})
	m.produce(t, d, "none")
	got := output(t, exec.CommandContext(bounded(t), exporter, c.bootstrap))
	want := []string{"map[group:g partition:0 topic:t] 4\n", "map[group:g partition:1 topic:t] 4\n"}
	check(t, equal("lags", slices.Sorted(strings.Lines(string(got))), want))
}
