package recovery_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestRestoreNamesAGroupThatItCannotSetBack(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		b := newBilling(c)
		b.process(3)
		b.Advance(11 * time.Minute)
		b.process(4)
		_, err := b.SDK(sdk.Options{}).Trim(b.Context(), sdk.Shard{Stream: "shop/orders"}, 7)
		b.Must(err)
		b.Archive(b.orders, "the upload has the position and the trim")
		b.Kill()
		_, result := b.Restored(b.Bucket, restore.Options{})
		defer result.Close()
		notices, steps := strings.Join(result.Notices, "\n"), strings.Join(result.Steps, "\n")
		if !strings.Contains(notices, "group billing may skip records") {
			t.Errorf("the notices are %q, want that the group may skip records", notices)
		}
		if !strings.Contains(steps, "--logs DIRECTORY") || strings.Contains(notices+steps, "varve group reset") {
			t.Errorf("the steps are %q after the notices %q, want an export from the logs and no reset", steps, notices)
		}
	})
}
