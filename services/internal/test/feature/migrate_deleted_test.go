package feature_test

import (
	"testing"

	"github.com/varve-io/varve/services/internal/cli/migrate"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestANewCopyLeavesOutAMovedStreamThatWasDeleted(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("unfinished", 1)
		m.copiedOrders()
		m.promote("orders")
		for _, name := range []string{"orders", "unfinished"} {
			_, err := m.client.DeleteStream(t.Context(), name, 0)
			m.Must(err)
		}
		for _, selection := range [][]string{nil, {"ord*", "unfinished"}} {
			report, err := m.mover(selection...).Check(t.Context())
			m.Must(err)
			if report.Refused() {
				t.Errorf("check of the topics %q = %+v, want no refusal", selection, report)
			}
			got := m.copy(selection...)
			if _, copied := got["orders"]; copied || got["unfinished"].State != migrate.Copying {
				t.Errorf("copy of the topics %q = %+v, want only the one that was never promoted", selection, got)
			}
		}
		if !m.warned("--topics orders") {
			t.Errorf("warnings = %q, want the advice to name the topic", m.warnings)
		}
		m.promote()

		m.copy("orders")
		m.promote("orders")
		m.requireEqual("orders")
	})
}
