package restore_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestARestoreKeepsTheConfigsOfTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := catalog.StreamConfig{UnlimitedAge: true, MaxBatchBytes: 5000, Properties: catalog.Properties{"flush.ms": "1", "retention.ms": "-1"}}
		old := start(t, nodetest.Options{})
		changed := old.CreateWith("logs/changed", catalog.StreamConfig{RetentionAge: time.Hour})
		old.Archive(changed, "a")
		if _, err := old.Catalog.Streams().Update(t.Context(), changed.Stream, want, 0); err != nil {
			t.Fatal(err)
		}
		takeSnapshot(t, old)
		later := old.CreateWith("logs/later", want) // Only its archive has its row.
		old.Archive(later, "a")
		old.Kill()

		n, _ := restored(t, fromBucketOf(t, old))
		rows, _, err := n.Catalog.Streams().List(t.Context(), "logs", "", "", 0)
		if err != nil || len(rows) != 2 {
			t.Fatalf("restored %d streams (error %v), want 2", len(rows), err)
		}
		for _, row := range rows {
			if !row.Config.Equal(want) {
				t.Errorf("settings of %s = %+v, want %+v", row.Name, row.Config, want)
			}
		}
	})
}
