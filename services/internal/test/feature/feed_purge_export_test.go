package feature_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	settings "github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAnExportHasNoCopyOfAPurgedSource(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		bob, ada := w.source("bob", "kept"), w.source("ada", "kept")
		w.awaitCopies(2)
		snapshot := w.Snapshot()
		w.Archive(bob, purgedValue)
		w.Archive(ada, "public")
		w.awaitCopies(4)
		w.archiveFeed()
		w.Advance(time.Minute)
		w.Kill()
		w.Cluster, _ = w.Restored(w.Bucket, restore.Options{Snapshot: snapshot})
		w.purge("n/chat/bob")

		dir := t.TempDir()
		result, err := restore.Run(w.Context(), restore.Options{
			DryRun: true, Export: true, AcceptLoss: true, SourceBucket: w.Bucket, Config: &settings.Config{Data: dir}, Logger: slog.New(slog.DiscardHandler),
		})
		w.Must(err)
		defer result.Close()
		exported, err := os.ReadFile(filepath.Join(dir, restore.ExportFile))
		w.Must(err)
		if bytes.Contains(exported, []byte(purgedValue)) {
			t.Errorf("the export has a purged value: %s", exported)
		}
		if got := bytes.Count(exported, []byte("public")); got != 2 {
			t.Errorf("the export has the other value %d times, want it in its source and in the feed: %s", got, exported)
		}
	})
}
