package kafka_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// Rows: X4
func TestATimeoutRunsOnThroughRestarts(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		id, p := w.createTopic("t", 1).Shard(0), w.transactor("id", false)
		p.write("x")
		w.Append(id, "1")
		for _, visible := range []string{"", "", "1"} { // The timeout is 10 minutes.
			w.Nodes[0].Kill()
			w.Nodes[0].Start()
			w.wantVisible(1, "")
			w.Advance(4 * time.Minute)
			w.wantVisible(1, visible)
		}
		p.end(true, kafka.CodeProducerFenced)
	})
}
