package storage_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/pack"
)

func jobOperations() []bucketOperation {
	const segments, soon, noGrace, sleepy = "--shared-below=0", "--segment-age=1s", "--sweep-grace=1s", "--hibernate-after=20s"
	op := func(name string, size int, prepare func(jobCluster, int) func(), flags ...string) bucketOperation {
		return bucketOperation{
			name: "job/" + name, size: size, options: nodetest.Options{Flags: flags},
			prepare: func(_ *testing.T, c *nodetest.Cluster, size int) func() { return prepare(jobCluster{c}, size) },
		}
	}
	stop := op("stop with shards", 5, jobCluster.stop, segments, soon)
	stop.options.Brokers = 3
	return []bucketOperation{
		op("archive shards in segments", 10, jobCluster.archiveShards, segments, soon),
		op("archive shards in packs", 10, jobCluster.archiveShards, soon),
		op("hibernate shards", 10, jobCluster.hibernate, segments, sleepy),
		op("retention of hibernating shards", 10, jobCluster.retain, segments, sleepy),
		op("new retention of hibernating shards", 10, jobCluster.changeRetention, segments, sleepy),
		op("merge segments", 6, jobCluster.mergeSegments, segments),
		op("merge shards", 5, jobCluster.mergeShards, segments, soon),
		op("compact blocks", 3, jobCluster.compactBlocks, segments, soon),
		op("compact segments", 6, jobCluster.compactSegments, segments, soon),
		op("compact shards", 6, jobCluster.compactShards, segments, soon),
		op("index and rewrite packs", 10, jobCluster.repack),
		op("drop the slices of compacted shards", 6, func(c jobCluster, n int) func() { return c.dropSlices(n, 1) }, soon, noGrace),
		op("drop the slices of a compacted shard", 4, func(c jobCluster, n int) func() { return c.dropSlices(1, n) }, soon, noGrace),
		op("collect shards", 10, jobCluster.collectShards, segments, soon, noGrace),
		op("collect replaced segments", 3, jobCluster.collectSegments, segments, soon, noGrace),
		op("scan shards for garbage", 10, jobCluster.scanShards, segments, soon),
		op("purge shards", 10, jobCluster.purgeShards, segments, soon),
		op("purge shards that a snapshot keeps", 10, jobCluster.purgePinned, segments, soon),
		op("expire and purge streams", 10, jobCluster.expire, segments, soon),
		stop,
	}
}

// jobCluster prepares work for the background jobs, mostly in the stream "a/b".
type jobCluster struct{ *nodetest.Cluster }

func (c jobCluster) create(shards int, settings *sdk.StreamSettings) []meta.ShardID {
	return c.CreateWith(&varvev1.CreateStreamRequest{Stream: "a/b", Shards: uint32(shards), Settings: settings})
}

func (c jobCluster) update(settings *sdk.StreamSettings) {
	_, err := c.Any().SDK().UpdateStream(sdk.Confirmed(c.Context()), "a/b", settings, 0, 0)
	c.Must(err)
}

// await waits until a counter has reached n.
func (c jobCluster) await(metric string, n int) {
	c.T.Helper()
	c.Within(20*time.Minute, fmt.Sprintf("%s reaches %d", metric, n), func() bool {
		time.Sleep(time.Second) // A scrape is expensive.
		return c.Any().Scrape()[metric] >= float64(n)
	})
}

// awaitObjects waits until at most n objects are left under a prefix.
func (c jobCluster) awaitObjects(prefix string, n int) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("at most %d objects are under %s", n, prefix), func() bool { return len(c.Keys(prefix)) <= n })
}

// overwrite appends two records with one key.
func (c jobCluster) overwrite(id meta.ShardID, key, bytes int) {
	r := batch.Record{Key: fmt.Append(nil, key), Value: make([]byte, bytes)}
	c.AppendBatch(id, nodetest.Encode(c.T, batch.None, r, r))
}

// upload has each shard archived a number of times. Compaction can remove half of each upload.
func (c jobCluster) upload(ids []meta.ShardID, times int) {
	for key := range times {
		for _, id := range ids {
			c.overwrite(id, key, 1)
		}
		c.Advance(time.Second)
	}
}

func compactSoon() *sdk.StreamSettings {
	return &sdk.StreamSettings{Compact: new(true), CompactionLag: durationpb.New(time.Second)}
}

func (c jobCluster) archiveShards(n int) func() {
	ids := c.create(n, nil)
	resume := c.PauseJob(job.Archive)
	c.Fill(ids, 1)
	return func() {
		resume()
		c.await("varve_archive_marks_total", n)
	}
}

func (c jobCluster) hibernate(n int) func() {
	ids := c.create(n, nil)
	c.Fill(ids, 1)
	return func() { c.AwaitHibernation(ids...) }
}

// trimmed returns an operation that calls start and waits until each shard has archived its trim.
func (c jobCluster) trimmed(ids []meta.ShardID, start func()) func() {
	marks := int(c.Any().Scrape()["varve_archive_marks_total"])
	return func() {
		start()
		c.await("varve_archive_marks_total", marks+len(ids))
	}
}

func (c jobCluster) retain(n int) func() {
	ids := c.create(n, &sdk.StreamSettings{RetentionAge: durationpb.New(time.Minute)})
	resume := c.PauseJob(job.Housekeeping)
	c.Fill(ids, 1)
	c.AwaitHibernation(ids...)
	c.Advance(time.Minute)
	return c.trimmed(ids, resume)
}

func (c jobCluster) changeRetention(n int) func() {
	ids := c.create(n, nil)
	c.Fill(ids, 1)
	c.AwaitHibernation(ids...)
	c.Advance(time.Minute)
	return c.trimmed(ids, func() { c.update(&sdk.StreamSettings{RetentionAge: durationpb.New(time.Minute)}) })
}

// The segments are too large to be merged until the stream's segment size is raised.
func (c jobCluster) mergeSegments(n int) func() {
	id := c.create(1, &sdk.StreamSettings{SegmentBytes: new(uint64(1 << 20))})[0]
	for range n + 1 {
		c.Archive(id, strings.Repeat("x", 260<<10))
	}
	c.update(&sdk.StreamSettings{SegmentBytes: new(uint64(64 << 20))})
	return func() {
		c.Archive(id, "last")
		c.await("varve_archive_merged_total", n+1)
	}
}

func (c jobCluster) mergeShards(n int) func() {
	ids := c.create(n, nil)
	c.upload(ids, 7)
	return func() {
		c.upload(ids, 1)
		c.await("varve_archive_merged_total", 8*n)
	}
}

// compact keeps the job from running until fill has archived records, of which n are to be removed.
func (c jobCluster) compact(n int, fill func()) func() {
	resume := c.PauseJob(job.Compaction)
	fill()
	c.Advance(3 * time.Second)
	return func() {
		resume()
		c.await("varve_compaction_removed_records_total", n)
		c.Settle()
	}
}

func (c jobCluster) compactBlocks(n int) func() {
	id := c.create(1, compactSoon())[0]
	return c.compact(n, func() {
		for key := range n {
			c.overwrite(id, key, 500<<10)
		}
	})
}

func (c jobCluster) compactSegments(n int) func() {
	return c.compact(n, func() { c.upload(c.create(1, compactSoon()), n) })
}

func (c jobCluster) compactShards(n int) func() {
	return c.compact(n, func() { c.upload(c.create(n, compactSoon()), 1) })
}

func (c jobCluster) repack(n int) func() {
	id := c.create(1, nil)[0]
	for range n {
		c.Archive(id, "value")
	}
	c.PauseJob(job.Compactor)
	c.Any().Restart(0) // The broker has cached the directories of its own packs.
	c.Settle()
	return func() {
		c.Must(c.Any().Broker.Compactor().Round(c.Context()))
		c.await("varve_compactor_written_bytes_total", 1)
	}
}

// dropSlices turns compaction on for shards that have records in packs, which the compactor then deletes.
func (c jobCluster) dropSlices(shards, each int) func() {
	ids := c.create(shards, nil)
	c.upload(ids, each)
	old := c.Keys(pack.Prefix(1, pack.Uploaded))
	// Of the protocols, only Kafka's can ask for this change.
	_, err := c.Any().Catalog.Streams().Update(c.Context(), ids[0].Stream, catalog.StreamConfig{Compact: true, CompactionChanged: true}, 0)
	c.Must(err)
	c.update(compactSoon())
	c.await("varve_compaction_removed_records_total", shards*each)
	c.Settle()
	c.PauseJob(job.Collector)
	return func() {
		c.Must(c.Any().Broker.Compactor().Round(c.Context()))
		c.Eventually("the packs are deleted", func() bool { return !slices.Contains(c.Keys(pack.Folder), old[0]) })
	}
}

// collect runs a compaction that replaces n segments by as many, and returns the collection of the inputs.
func (c jobCluster) collect(n int, compact func()) func() {
	resume := c.PauseJob(job.Collector)
	compact()
	if got := len(c.Keys("streams/a/")); got != 2*n {
		c.T.Fatalf("segments before the collection = %d, want %d", got, 2*n)
	}
	return func() {
		resume()
		c.awaitObjects("streams/a/", n)
	}
}

func (c jobCluster) collectShards(n int) func() { return c.collect(n, c.compactShards(n)) }

// Two outputs would exceed the segment size, so each segment gets one of its own.
func (c jobCluster) collectSegments(n int) func() {
	settings := compactSoon()
	settings.SegmentBytes = new(uint64(1 << 20))
	id := c.create(1, settings)[0]
	return c.collect(n, c.compact(n, func() {
		for i := range n {
			key := fmt.Append(nil, i)
			c.AppendBatch(id, nodetest.Encode(c.T, batch.None, batch.Record{Key: key}, batch.Record{Key: key, Value: make([]byte, 520<<10)}))
			c.Advance(time.Second)
		}
	}))
}

func (c jobCluster) scanShards(n int) func() {
	c.upload(c.create(n, nil), 1)
	c.Any().Restart(0)
	c.Settle()
	return func() {
		c.await("varve_gc_scans_total", n)
		c.Settle()
	}
}

func (c jobCluster) purgeShards(n int) func() {
	ids := c.create(n, nil)
	c.upload(ids, 1)
	return func() {
		c.Delete(ids[0])
		c.await("varve_gc_purges_total", 1)
		c.awaitObjects("streams/a/", 0)
	}
}

func (c jobCluster) purgePinned(n int) func() {
	ids := c.create(n, nil)
	c.PauseJob(job.Scrub)
	c.upload(ids, 1)
	c.Snapshot()
	c.upload(ids, 1)
	return func() {
		c.Delete(ids[0])
		c.Settle()
		c.awaitObjects("streams/a/", n)
	}
}

func (c jobCluster) expire(n int) func() {
	c.CreateNamespace("a")
	resume, client := c.PauseJob(job.Expiry), c.Any().SDK()
	for i := range n {
		name := fmt.Sprint("a/", i)
		_, err := client.CreateStream(c.Context(), name, sdk.CreateOptions{TTL: 10 * time.Second})
		c.Must(err)
		c.Append(c.Shard(name, 0), "value")
	}
	c.Advance(time.Minute)
	return func() {
		resume()
		c.await("varve_gc_purges_total", n)
	}
}

// The stopping broker makes no request. The new leaders read manifests to apply the retention.
func (c jobCluster) stop(n int) func() {
	ids, leader := c.create(n, &sdk.StreamSettings{RetentionAge: durationpb.New(time.Hour)}), c.Nodes[2]
	c.Fill(ids, 1)
	for _, id := range ids {
		c.Lead(leader, id)
	}
	c.upload(ids, 1)
	return func() {
		c.Must(leader.Stop())
		c.Settle()
		if slices.ContainsFunc(ids, func(id meta.ShardID) bool { return c.Leader(id) == leader }) {
			c.T.Error("the stopped broker still leads a shard, want all handed over")
		}
	}
}
