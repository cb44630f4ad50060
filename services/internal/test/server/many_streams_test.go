package server_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// These tests count the rows that a broker reads while the catalog has many idle streams.

// addUnusedStreams creates streams directly in the catalog. Their names sort before "used".
func addUnusedStreams(c *nodetest.Cluster, namespace string, count int) {
	c.T.Helper()
	c.PauseJob(job.CatalogPages) // Rows in pages would not be counted.
	for i := range count {
		name := meta.StreamName{Namespace: namespace, Name: fmt.Sprint("idle", i)}
		_, _, err := c.Any().Catalog.Streams().Create(c.T.Context(), catalog.CreateStream{Name: name})
		c.Must(err)
	}
	c.Advance(5 * time.Minute)
}

// wantFewStreamsRead fails the test if an action makes the brokers read more than some rows of streams.
func wantFewStreamsRead(c *nodetest.Cluster, what string, most int, action func()) {
	c.T.Helper()
	before := c.KV.RowsRead("streams")
	action()
	read := c.KV.RowsRead("streams") - before
	c.T.Logf("%s: %d rows of streams were read", what, read)
	if read > most {
		c.T.Errorf("%s: want at most %d rows", what, most)
	}
}

func setRetentionAge(c *nodetest.Cluster, namespace string, age time.Duration) {
	c.T.Helper()
	_, err := c.Any().Client.Catalog.UpdateNamespace(c.T.Context(), &varvev1.UpdateNamespaceRequest{
		Namespace: namespace, Settings: &varvev1.NamespaceSettings{Streams: &varvev1.StreamSettings{RetentionAge: durationpb.New(age)}},
		Confirm: true,
	})
	c.Must(err)
}

func TestTheDiskCacheIsPrunedWithoutAListOfStreams(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=5s"}}, func(t *testing.T, c *nodetest.Cluster) {
		ids := []meta.ShardID{c.Create("a/used", 1)[0], c.Create("a/used/Too", 1)[0]}
		for _, id := range ids {
			c.Archive(id, "value")
		}
		c.AwaitHibernation(ids...)
		addUnusedStreams(c, "a", 2000)
		for range 2 {
			c.Holds(ids[0], "value")
			c.Holds(ids[1], "value")
			c.Advance(15 * time.Second)
		}
		cached := func() int {
			folders, err := filepath.Glob(filepath.Join(c.Any().Data(), "cache", "*", "name"))
			c.Must(err)
			return len(folders)
		}
		c.Advance(time.Minute)
		both := cached()
		if both == 0 {
			t.Fatal("the disk cache is empty")
		}
		wantFewStreamsRead(c, "five creations in 100 seconds", 100, func() {
			for i := range 5 {
				c.Create(fmt.Sprint("a/new", i), 1)
				c.Advance(20 * time.Second)
			}
		})
		// The broker's own collector would remove the pieces too.
		c.PauseJob(job.Collector)
		for i, id := range ids {
			if i == 1 {
				c.Any().Restart(time.Second)
			}
			_, err := c.Any().Catalog.Streams().Delete(t.Context(), id.Stream, 0)
			c.Must(err)
			_, _, err = c.Any().Catalog.Streams().Create(t.Context(), catalog.CreateStream{Name: id.Stream})
			c.Must(err)
			c.Within(21*time.Second, "the deleted stream leaves the cache, and no other", func() bool { return cached() == both/2*(1-i) })
		}
	})
}

func TestStoredBytesOfALargeNamespaceAreScannedOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=5s"}}, func(t *testing.T, c *nodetest.Cluster) {
		old, used := c.Create("a/old", 1)[0], c.Create("a/used", 1)[0]
		large := strings.Repeat("x", 60<<10)
		c.Append(old, large)
		c.AwaitHibernation(old)
		addUnusedStreams(c, "a", 12_000)
		client := limit(c, &sdk.Quota{StoredBytes: new(uint64(100 << 10))})
		refused := func() bool {
			_, err := client.Append(t.Context(), "a/used", []sdk.Record{{Value: []byte(large)}})
			if err != nil && !errors.Is(err, sdk.ErrExhausted) {
				t.Fatal(err)
			}
			return err != nil
		}
		c.Append(used, "small")
		c.Advance(10 * time.Second)
		wantFewStreamsRead(c, "refused appends for 30 seconds", 300, func() {
			for range 10 {
				if !refused() {
					t.Fatal("a namespace with 60 of 100 KiB accepted 60 more")
				}
				c.Advance(3 * time.Second)
			}
		})
		wantFewStreamsRead(c, "a delete and a hibernation", 300, func() {
			c.Delete(old)
			c.Settle()
			if refused() {
				t.Fatal("the bytes of a deleted stream still count")
			}
			c.AwaitHibernation(used)
			if !refused() {
				t.Fatal("the bytes of a stream that has hibernated do not count")
			}
		})
	})
}

func TestAStartAndNewSettingsReadOnlyTheStreamsOfTheBroker(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("a/used", 1)[0], "value")
		addUnusedStreams(c, "a", 15_000)
		wantFewStreamsRead(c, "a change of the namespace", 100, func() {
			_, err := c.Any().Client.Catalog.UpdateNamespace(t.Context(), &varvev1.UpdateNamespaceRequest{
				Namespace: "a", Settings: &varvev1.NamespaceSettings{Streams: &varvev1.StreamSettings{SegmentAge: durationpb.New(time.Hour)}},
			})
			c.Must(err)
			c.Advance(10 * time.Second)
		})
		// The guard of the clock searches 10,000 streams for one that expires.
		wantFewStreamsRead(c, "a start", 10_100, func() {
			c.Any().Restart(time.Second)
			c.Advance(time.Minute)
		})
	})
}

func TestANewRetentionIsDueForManyShardsASecond(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=5s"}}, func(t *testing.T, c *nodetest.Cluster) {
		ids := append(c.Create("a/one", 200), c.Create("a/two", 200)...)
		c.Fill(ids, 1)
		c.AwaitHibernation(ids...)
		setRetentionAge(c, "a", 24*time.Hour)
		c.Advance(3 * time.Second)
		waiting := 0
		for _, id := range ids {
			row, err := c.Any().Catalog.Shard(t.Context(), id)
			c.Must(err)
			// A shard that was woken and hibernates again is due in a day.
			if until := time.Until(row.NextExpiry.Time()); row.State == catalog.ShardHibernating && (row.NextExpiry == 0 || until > 0 && until < time.Hour) {
				waiting++
			}
		}
		if waiting > 0 {
			t.Errorf("%d of %d shards are neither awake nor due, want 0", waiting, len(ids))
		}
	})
}

// beforePut calls a function with the key of each upload.
type beforePut struct {
	bucket.Bucket
	call func(key string)
}

func (b *beforePut) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	b.call(key)
	return b.Bucket.Put(ctx, key, body, o)
}

func TestASnapshotHoldsOnePartOfTheTombstones(t *testing.T) {
	const deleted = 30_000
	var cluster atomic.Pointer[nodetest.Cluster]
	var readAtFirstPart atomic.Int64
	b := &beforePut{mem.New("b"), func(key string) {
		if c := cluster.Load(); c != nil && strings.HasPrefix(key, "snapshots/") {
			readAtFirstPart.CompareAndSwap(0, int64(c.KV.RowsRead("tombstones")))
		}
	}}
	nodetest.Run(t, nodetest.Options{Bucket: b}, func(t *testing.T, c *nodetest.Cluster) {
		c.Append(c.Create("a/used", 1)[0], "value")
		c.PauseJob(job.CatalogPages) // It reads the rows too.
		var e catalog.Export
		for i := range deleted {
			e.Tombstones = append(e.Tombstones, meta.Tombstone{Stream: meta.StreamName{Namespace: "a", Name: fmt.Sprint("gone", i)}, Through: 1})
		}
		c.Must(c.Any().Catalog.Restore().Import(t.Context(), e))
		before := c.KV.RowsRead("tombstones")
		cluster.Store(c)
		c.Snapshot()
		if held := int(readAtFirstPart.Load()) - before; held > deleted*2/3 {
			t.Errorf("%d of %d tombstones were read before the first part was stored", held, deleted)
		}
		rows, err := c.Any().Catalog.Snapshots().List(t.Context())
		c.Must(err)
		snap, err := c.Any().Store.Snapshots().Load(t.Context(), rows[len(rows)-1].ID)
		c.Must(err)
		stored := 0
		for i := range snap.Parts {
			data, err := c.Any().Store.Snapshots().Part(t.Context(), snap, i)
			c.Must(err)
			part, err := catalog.DecodeExport(data)
			c.Must(err)
			stored += len(part.Tombstones)
		}
		if stored != deleted {
			t.Errorf("the snapshot has %d tombstones, want %d", stored, deleted)
		}
	})
}

func TestALongSnapshotWakesNoShardThatHibernatedMeanwhile(t *testing.T) {
	var stall atomic.Pointer[func()]
	b := &beforePut{mem.New("b"), func(key string) {
		if strings.HasPrefix(key, "snapshots/") {
			if wait := stall.Swap(nil); wait != nil {
				(*wait)()
			}
		}
	}}
	nodetest.Run(t, nodetest.Options{Bucket: b, Flags: []string{"--hibernate-after=2s"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("a/used", 1)[0]
		c.Append(id, "value")
		var asleep catalog.ShardRow
		stall.Store(new(func() { // The first part follows the revision at which the rows are read.
			for range 100 {
				if asleep, _ = c.Any().Catalog.Shard(t.Context(), id); asleep.State == catalog.ShardHibernating {
					return
				}
				time.Sleep(100 * time.Millisecond)
			}
		}))
		c.Snapshot()
		now, err := c.Any().Catalog.Shard(t.Context(), id)
		c.Must(err)
		if asleep.State != catalog.ShardHibernating || now.Epoch != asleep.Epoch {
			t.Errorf("the shard was %s in epoch %d during the snapshot, and is in epoch %d, want it to hibernate throughout", asleep.State, asleep.Epoch, now.Epoch)
		}
		rows, err := c.Any().Catalog.Snapshots().List(t.Context())
		c.Must(err)
		if last := rows[len(rows)-1]; last.Shards != 1 || last.Missing != 0 {
			t.Errorf("the snapshot has %d shards and misses %d, want 1 and 0", last.Shards, last.Missing)
		}
	})
}
