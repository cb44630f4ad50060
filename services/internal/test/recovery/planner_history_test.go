package recovery_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

// smallLog makes the copy of a log cheap.
const smallLog = "--wal-file-size=2MiB"

// inBothLayouts runs a test with packs, and with segments.
func inBothLayouts(t *testing.T, test func(*testing.T, *nodetest.Cluster)) {
	o := nodetest.Options{Flags: []string{smallLog}}
	t.Run("packs", func(t *testing.T) { nodetest.Run(t, o, test) })
	o.Flags = append(o.Flags, "--shared-below=0")
	t.Run("segments", func(t *testing.T) { nodetest.Run(t, o, test) })
}

// inspect is "varve backup verify", or "varve backup export" into the returned directory.
func inspect(t *testing.T, b bucket.Bucket, o restore.Options) (*restore.Result, string) {
	t.Helper()
	o.DryRun, o.AcceptLoss, o.SourceBucket, o.Config, o.Logger = true, true, b, &run.Config{Data: t.TempDir()}, slog.New(slog.DiscardHandler)
	result, err := restore.Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(result.Close)
	return result, o.Config.Data
}

func checkExport(t *testing.T, b bucket.Bucket, logs []restore.LogDir, want ...string) {
	t.Helper()
	_, dir := inspect(t, b, restore.Options{Export: true, Logs: logs})
	data, _ := os.ReadFile(filepath.Join(dir, restore.ExportFile))
	var got []string
	for line := range bytes.Lines(data) {
		var r struct{ Value string }
		if err := json.Unmarshal(line, &r); err != nil {
			t.Fatal(err)
		}
		got = append(got, r.Value)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the export has %q, want %q", got, want)
	}
}

// replaceUnnoticed restores a cluster that then archives "late" and appends "logged". It also archives "created"
// in a new stream. The new cluster is not started.
func replaceUnnoticed(t *testing.T, c *nodetest.Cluster) (*nodetest.Cluster, meta.ShardID, []restore.LogDir) {
	id := c.Create("t/orders", 1)[0]
	c.Archive(id, "early")
	next := nodetest.New(t, nodetest.Options{Flags: []string{"--shared-below=0", smallLog}, Bucket: nodetest.CloneBucket(t, c.Bucket)})
	_, err := next.Restore(restore.Options{})
	c.Must(err)
	c.Archive(id, "late")
	c.Archive(c.Create("t/young", 1)[0], "created")
	c.Append(id, "logged")
	c.Kill()
	objects, err := nodetest.Objects(t.Context(), c.Bucket)
	c.Must(err)
	for key, data := range objects {
		_, err := next.Bucket.Put(t.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
		c.Must(err)
	}
	return next, id, []restore.LogDir{c.Nodes[0].LogDir()}
}

func TestRecordsBeyondACutAreReportedAndExported(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, c *nodetest.Cluster) {
		next, id, logs := replaceUnnoticed(t, c)
		next.Start()
		next.Archive(id, "new")
		if result, _ := inspect(t, next.Bucket, restore.Options{}); result.Beyond != 1 || result.Records != 3 || len(result.Losses) > 0 {
			t.Errorf("verify reports %+v, want 3 records and 1 beyond a cut", result.Report)
		}
		checkExport(t, next.Bucket, nil, "late", "created")
		checkExport(t, next.Bucket, logs, "late", "created", "logged")
		next.Kill()
		last, result := c.Restored(next.Bucket, restore.Options{Logs: logs})
		if last.Holds(id, "early", "new"); result.Exported != 2 {
			t.Errorf("the restore exports %d records, want 2", result.Exported)
		}
		last.Delete(id)
		checkExport(t, last.Bucket, logs)
	})
}

func TestForgottenLogsAreRestoredByTheNextRestore(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, c *nodetest.Cluster) {
		next, id, logs := replaceUnnoticed(t, c)
		last, _ := c.Restored(next.Bucket, restore.Options{Logs: logs})
		last.Holds(id, "early", "late", "logged")
		checkExport(t, last.Bucket, logs)
	})
}

func TestWhatASnapshotRestoreDiscardedIsOnlyExported(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/orders", 1)[0]
		c.Append(id, "kept")
		snapshot := c.Snapshot()
		c.Archive(id, "discarded")
		c.Kill()
		next, _ := c.Restored(c.Bucket, restore.Options{Snapshot: snapshot})
		next.Advance(2 * time.Hour)
		checkExport(t, c.Bucket, nil, "discarded")
		next.Kill()
		last, _ := c.Restored(c.Bucket, restore.Options{Logs: []restore.LogDir{c.Nodes[0].LogDir()}})
		last.Holds(id, "kept")
	})
}

func TestAnAbandonIsJournaledBeforeItsShardServes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		survivor := c.Nodes[0]
		id := c.LedBy(survivor, "t/orders")
		c.Archive(id, "kept")
		row, err := survivor.Catalog.Shard(t.Context(), id)
		c.Must(err)
		for _, n := range survivor.Others() {
			n.Kill()
		}
		c.Advance(time.Minute)
		mend := survivor.Faults.Inject(fault.Fault{Op: fault.Put, Key: journal.Folder, Times: -1})
		_, err = survivor.Broker.Abandon(c.Context(), id, []meta.StorageID{row.Members[1].Storage, row.Members[2].Storage}, false)
		if _, refused := survivor.Broker.CheckTail(c.Context(), id); refused == nil || !strings.Contains(fmt.Sprint(err), "journal") {
			t.Fatalf("the abandon returns %v and the shard %v, want both to wait for the journal", err, refused)
		}
		mend()
		c.Append(id, "new")
		j, err := journal.Read(t.Context(), journal.In(c.Bucket), journal.AllGenerations)
		c.Must(err)
		if len(j.Timelines) != 1 || j.Timelines[0].Shared(meta.Timeline{Lineage: row.Lineage}) != 2 {
			t.Errorf("the journal has the timelines %+v, want one that shares 2 records with the abandoned lineage", j.Timelines)
		}
	})
}

// crawling takes longer than the grace for each read of a shard's objects.
type crawling struct{ bucket.Bucket }

func (b crawling) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if strings.Contains(key, "/t/busy/") {
		time.Sleep(12 * time.Second)
	}
	return b.Bucket.Get(ctx, key, offset, length)
}

func TestASlowVerificationReportsOnlyRealLosses(t *testing.T) {
	flags := []string{"--shared-below=0", "--sweep-interval=1s", "--sweep-grace=5s"}
	nodetest.Run(t, nodetest.Options{Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
		busy, damaged := c.Create("t/busy", 1)[0], c.Create("t/damaged", 1)[0]
		c.Archive(busy, "first")
		c.Archive(damaged, "lost")
		c.Must(c.Bucket.Delete(t.Context(), c.Keys("streams/t/damaged/")))
		done := make(chan *restore.Result, 1)
		go func() {
			var result *restore.Result
			defer func() { done <- result }()
			result, _ = inspect(t, crawling{c.Bucket}, restore.Options{Deep: true})
		}()
		for start := meta.Offset(1); len(done) == 0; start++ {
			c.Archive(busy, "more")
			_, err := c.Any().Broker.Trim(c.Context(), busy, start)
			c.Must(err)
			time.Sleep(2 * time.Second)
		}
		if result := <-done; len(result.Losses) != 1 || result.Losses[0].Shard != damaged || !result.Changing {
			t.Errorf("verify reports %+v, want the loss of %s alone, and that %s could not be checked", result.Report, damaged, busy)
		}
	})
}

func TestForgottenLogsDoNotUndoALaterTrim(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, c *nodetest.Cluster) {
		next, id, logs := replaceUnnoticed(t, c)
		next.Start()
		_, err := next.Any().Broker.Trim(next.Context(), id, 1)
		c.Must(err)
		next.Snapshot()
		next.Kill()
		last, result := c.Restored(next.Bucket, restore.Options{Logs: logs})
		if last.Holds(id); result.Exported != 2 {
			t.Errorf("the restore exports %d records, want 2", result.Exported)
		}
	})
}

func TestTheLogsOfAClusterThatWasPassedOverAreOnlyExported(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, c *nodetest.Cluster) {
		second, id, logs := replaceUnnoticed(t, c)
		second.Start()
		for range 20 {
			second.Append(id, "other")
		}
		second.Kill()
		third, _ := c.Restored(second.Bucket, restore.Options{Logs: logs})
		third.Kill()
		last, result := c.Restored(second.Bucket, restore.Options{Logs: []restore.LogDir{second.Nodes[0].LogDir()}})
		if last.Holds(id, "early", "late", "logged"); result.Exported != 20 {
			t.Errorf("the restore exports %d records, want 20", result.Exported)
		}
	})
}

// numbering adds the id of the request to each error, as S3 does.
type numbering struct{ bucket.Bucket }

func (b numbering) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	data, err := b.Bucket.Get(ctx, key, offset, length)
	if err != nil {
		err = fmt.Errorf("request %s: %w", uuid.New(), err)
	}
	return data, err
}

func TestALossIsConfirmedAlthoughItsErrorsDiffer(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Snapshot()
		c.Kill()
		c.Must(c.Bucket.Delete(t.Context(), c.Keys("snapshots/")[:1]))
		if result, _ := inspect(t, numbering{c.Bucket}, restore.Options{}); len(result.Losses) != 1 || !strings.Contains(result.Losses[0].Why, "request") {
			t.Errorf("verify reports %+v, want the loss of the snapshot", result.Report)
		}
	})
}

func TestARestoreDoesNotIndexAPackThatWasAboutToBeDeleted(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/orders", 1)[0]
		c.Archive(id, "deleted")
		c.Delete(id)
		c.Advance(10 * time.Second)
		c.Must(c.Any().Broker.Compactor().Round(c.Context()))
		c.Kill()
		garbage := c.Keys(pack.Prefix(1, pack.Uploaded))
		_, err := nodetest.New(t, nodetest.Options{Bucket: c.Bucket}).Restore(restore.Options{})
		c.Must(err)
		if result, _ := inspect(t, c.Bucket, restore.Options{}); len(garbage) == 0 || len(result.Packs.Refs) > 0 {
			t.Errorf("the bucket has %q and the next restore takes %v, want a pack that it does not take", garbage, result.Packs.Refs)
		}
	})
}
