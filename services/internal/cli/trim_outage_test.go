package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestATrimOfAllRecordsWaitsForTheBucket(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.SDK(sdk.Options{})
		c.Archive(c.Create("n/log", 1)[0], "a", "b")
		trim := func(before unit.Position) error {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			shards, err := shardsOf(ctx, client, "n/log")
			c.Must(err)
			action, err := planTrim(ctx, client, shards, before, meansAllRecords(before, time.Now()))
			c.Must(err)
			_, err = action(ctx, 0, shards[0])
			return err
		}

		end := c.BucketOutage()
		if err := trim(unit.Position{Kind: unit.AtOffset, N: 1}); err != nil {
			t.Errorf("a trim to an offset fails without the bucket: %v", err)
		}
		if err := trim(unit.Position{Kind: unit.Latest}); err == nil || !strings.Contains(err.Error(), "a restore could undo it") {
			t.Errorf("a trim of all records returns %v without the bucket, want that it is not recorded", err)
		}
		end()
		c.Must(trim(unit.Position{Kind: unit.Latest}))
	})
}
