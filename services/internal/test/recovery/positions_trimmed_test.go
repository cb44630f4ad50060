package recovery_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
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
		if notices := b.crashAndRestore(); !strings.Contains(notices, "group billing may skip records") {
			t.Errorf("the notices are %q, want that the group may skip records", notices)
		}
	})
}
