package storage_test

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// recoveryData is one dimension in which an archive grows. Fill archives n records, of which the stream t/a has some.
type recoveryData struct {
	name  string
	size  int
	flags []string
	fill  func(c *nodetest.Cluster, n int)
}

func recoveryOperations() (all []bucketOperation) {
	unshared := []string{"--shared-below=0"}
	streams, shards := recoveryData{"streams", 5, nil, archiveStreams}, recoveryData{"shards", 5, unshared, archiveShards}
	packs, segments := recoveryData{"packs", 5, nil, archiveSingly}, recoveryData{"segments", 5, unshared, archiveSingly}
	blocks, closed := recoveryData{"blocks", 4, unshared, archiveBlocks}, recoveryData{"closed shards", 5, nil, archiveClosed}
	add := func(name string, prepare func(c *nodetest.Cluster, fill func(), n int) func(), data ...recoveryData) {
		for _, d := range data {
			all = append(all, bucketOperation{
				name: name + " of " + d.name, size: d.size, options: nodetest.Options{Flags: d.flags},
				prepare: func(_ *testing.T, c *nodetest.Cluster, n int) func() {
					c.PauseJob(job.Compactor)
					c.PauseJob(job.Collector)
					return prepare(c, func() { d.fill(c, n) }, n)
				},
			})
		}
	}
	add("verify", verifying(restore.Options{}), streams, closed)
	add("deep verify", verifying(restore.Options{Deep: true}), shards, packs, segments, blocks)
	add("fsck", prepareFsck, shards, packs, segments, recoveryData{"deleted streams", 5, nil, deleteStreams})
	add("backup copy", prepareBackupCopy, shards, packs, segments)
	add("backup export", prepareExport, streams, segments)
	add("restore with logs", prepareRestoreLogs, shards)
	add("restore to a snapshot", prepareRestoreSnapshot, streams)
	add("adoption", prepareAdoption, streams)
	add("journal replay", prepareJournalReplay, streams)
	add("snapshot, scrub and deletion", prepareSnapshotCycle, shards)
	add("clone", undeleting("t/copy"), shards, packs, segments)
	add("undelete in place", undeleting("t/a"), shards)
	add("repair", prepareRepair, packs, segments, blocks)
	return all
}

func archiveEach(c *nodetest.Cluster, ids []meta.ShardID) {
	var appends sync.WaitGroup
	for _, id := range ids {
		appends.Go(func() { c.Archive(id, "value") })
	}
	appends.Wait()
}

func archiveStreams(c *nodetest.Cluster, n int) {
	ids := c.Create("t/a", 1)
	for i := 1; i < n; i++ {
		ids = append(ids, c.Create(fmt.Sprint("t/a", i), 1)...)
	}
	archiveEach(c, ids)
}

func archiveShards(c *nodetest.Cluster, n int) { archiveEach(c, c.Create("t/a", uint32(n))) }

func archiveClosed(c *nodetest.Cluster, n int) {
	archiveShards(c, n)
	_, err := c.Any().SDK().CloseStream(c.Context(), "t/a")
	c.Must(err)
	_, err = c.Any().Broker.Snapshots().Marks(c.Context()) // This archives the closes.
	c.Must(err)
}

// archiveSingly gives each record an object. The retention is so short that segments are not merged.
func archiveSingly(c *nodetest.Cluster, n int) {
	id := c.CreateWith(&varvev1.CreateStreamRequest{Stream: "t/a", Shards: 1, Settings: &varvev1.StreamSettings{RetentionRecords: new(uint64(60))}})[0]
	for i := range n {
		c.Archive(id, fmt.Sprintf("<record %d>", i))
	}
}

func archiveBlocks(c *nodetest.Cluster, n int) {
	id := c.Create("t/a", 1)[0]
	for i := range n - 1 {
		c.Append(id, fmt.Sprintf("<record %d>", i)+strings.Repeat(".", 1000_000))
	}
	c.Archive(id, "last")
}

func deleteStreams(c *nodetest.Cluster, n int) {
	for i := range n {
		c.Delete(c.Create(fmt.Sprint("t/a", i), 1)[0])
	}
}

func wantRecovered(c *nodetest.Cluster, p *restore.Plan, records int) {
	c.T.Helper()
	if p.Records != uint64(records) || len(p.Losses) > 0 {
		c.T.Errorf("the plan has %d records and the losses %v, want %d and none", p.Records, p.Losses, records)
	}
}

// dryRestore does what "varve backup verify" and "varve backup export" do.
func dryRestore(c *nodetest.Cluster, o restore.Options) *restore.Result {
	o.DryRun, o.SourceBucket, o.Config, o.Logger = true, c.Remote(c.Bucket), &run.Config{Data: c.T.TempDir()}, slog.New(slog.DiscardHandler)
	result, err := restore.Run(c.Context(), o)
	c.Must(err)
	result.Close()
	return result
}

// successorOf returns an empty cluster on another one's bucket, whose requests that one measures.
func successorOf(c *nodetest.Cluster) *nodetest.Cluster {
	c.Kill()
	return nodetest.New(c.T, nodetest.Options{Bucket: c.Remote(c.Bucket), Latency: new(nodetest.Latency)})
}

func restoreInto(next *nodetest.Cluster, o restore.Options) *restore.Plan {
	result, err := next.Restore(o)
	next.Must(err)
	result.Close()
	return result.Plan
}

func verifying(o restore.Options) func(*nodetest.Cluster, func(), int) func() {
	return func(c *nodetest.Cluster, fill func(), n int) func() {
		fill()
		c.Kill()
		return func() { wantRecovered(c, dryRestore(c, o).Plan, n) }
	}
}

func prepareFsck(c *nodetest.Cluster, fill func(), _ int) func() {
	fill()
	c.Kill()
	return func() {
		if faults := nodetest.Faults(c.T, c.Remote(c.Bucket)); len(faults) > 0 {
			c.T.Errorf("fsck found %v, want no fault", faults)
		}
	}
}

func prepareBackupCopy(c *nodetest.Cluster, fill func(), n int) func() {
	fill()
	o := backup.CopyOptions{From: c.Remote(c.Bucket), To: c.Remote(mem.New("copy")), Snapshot: c.Snapshot()}
	c.Kill()
	return func() {
		copied, err := backup.Copy(c.Context(), o)
		c.Must(err)
		wantRecovered(c, copied.Plan, n)
	}
}

// prepareExport archives as many records again, and discards those by a restore.
func prepareExport(c *nodetest.Cluster, fill func(), n int) func() {
	fill()
	o := restore.Options{Snapshot: c.Snapshot()}
	marks, err := c.Any().Broker.Snapshots().Marks(c.Context())
	c.Must(err)
	for range n / len(marks) {
		archiveEach(c, slices.Collect(maps.Keys(marks)))
	}
	restoreInto(successorOf(c), o)
	return func() {
		if got := dryRestore(c, restore.Options{Export: true}).Exported; got != uint64(n) {
			c.T.Errorf("exported records = %d, want %d", got, n)
		}
	}
}

func prepareRestoreLogs(c *nodetest.Cluster, fill func(), n int) func() {
	fill()
	for i := range n {
		c.Append(c.Shard("t/a", uint32(i)), "only in the log")
	}
	next, o := successorOf(c), restore.Options{Logs: []restore.LogDir{c.Nodes[0].LogDir()}, LogReplicas: 1}
	return func() { wantRecovered(c, restoreInto(next, o), 2*n) }
}

func prepareRestoreSnapshot(c *nodetest.Cluster, fill func(), n int) func() {
	fill()
	o, next := restore.Options{Snapshot: c.Snapshot()}, successorOf(c)
	return func() { wantRecovered(c, restoreInto(next, o), n) }
}

func prepareAdoption(c *nodetest.Cluster, fill func(), n int) func() {
	fill()
	next := successorOf(c)
	restoreInto(next, restore.Options{Include: []string{"t/a"}})
	next.Start()
	return func() {
		adopted, err := next.Any().SDK().AdoptLeftOut(c.Context(), []string{"t"}, false)
		if got := int(adopted.GetStreams()); err != nil || got != n-1 {
			c.T.Errorf("adopted streams = %d, %v, want %d", got, err, n-1)
		}
	}
}

func prepareJournalReplay(c *nodetest.Cluster, fill func(), n int) func() {
	fill()
	c.Must(c.Any().Stop())
	return func() {
		j, err := journal.Read(c.Context(), journal.In(c.Remote(c.Bucket)), journal.AllGenerations)
		if c.Must(err); len(j.Streams) != n {
			c.T.Errorf("streams in the journal = %d, want %d", len(j.Streams), n)
		}
	}
}

func prepareSnapshotCycle(c *nodetest.Cluster, fill func(), _ int) func() {
	fill()
	return func() {
		id := c.Snapshot()
		c.Eventually("the snapshot is listed as verified", func() bool {
			all, _, _ := c.Any().Catalog.Snapshots().Checked(c.Context())
			return slices.ContainsFunc(all, func(s catalog.CheckedSnapshot) bool { return s.ID.Is(id) && s.Checked && s.Loss == "" })
		})
		c.Must(c.Any().SDK().DeleteSnapshot(c.Context(), id))
		c.Eventually("the snapshot is removed", func() bool { return len(c.Keys("snapshots/")) == 0 })
	}
}

func undeleting(as string) func(*nodetest.Cluster, func(), int) func() {
	return func(c *nodetest.Cluster, fill func(), _ int) func() {
		fill()
		u, client := &sdk.Undelete{Stream: "t/a", As: as, Snapshot: c.Snapshot(), Replace: true, RequestId: "1"}, c.Any().SDK()
		c.Settle()
		return func() {
			c.Eventually("the copy is complete", func() bool {
				progress, err := client.UndeleteStream(c.Context(), u)
				c.Must(err)
				return progress.GetDone()
			})
		}
	}
}

func prepareRepair(c *nodetest.Cluster, fill func(), _ int) func() {
	c.PauseJob(job.Scrub)
	fill()
	c.Settle()
	_, err := nodetest.FlipText(c.Context(), c.Bucket, "<record 0>")
	c.Must(err)
	return func() {
		r, err := c.Any().Broker.Archiver().Repair(c.Context(), c.Shard("t/a", 0), true)
		if err != nil || !r.Applied {
			c.T.Errorf("repair = %+v, %v, want it applied", r, err)
		}
	}
}

func TestDeepVerifyReadsEachPackOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		const streams = 50
		archiveStreams(c, streams)
		c.Kill()
		requests := func(o restore.Options) int {
			return c.Measure(func() { wantRecovered(c, dryRestore(c, o).Plan, streams) }).Requests
		}
		added, packs := requests(restore.Options{Deep: true})-requests(restore.Options{}), len(c.Keys("packs/"))
		if added == 0 || added > packs {
			t.Errorf("reading the records took %d requests, want 1 to %d", added, packs)
		}
	})
}
