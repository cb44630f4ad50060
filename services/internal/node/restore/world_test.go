package restore_test

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

const sharedBelow = 4 << 10

// large returns a value that gets a segment of its own.
func large(name string) string { return name + strings.Repeat(".", 2*sharedBelow) }

// start runs a broker, on which the given jobs are paused. Little data fills a segment, [compact]
// need not wait long for its deletes, and the log's files are quick to create.
func start(t *testing.T, o nodetest.Options, paused ...job.Name) *nodetest.Node {
	t.Helper()
	c := nodetest.New(t, o.WithFlags(fmt.Sprint("--shared-below=", sharedBelow), "--sweep-grace=1s", "--wal-file-size=2MiB"))
	for _, name := range paused {
		c.PauseJob(name)
	}
	c.Start()
	return c.Nodes[0]
}

// hibernating returns the options of a broker whose shards hibernate soon, but not during [compact].
func hibernating() nodetest.Options {
	return nodetest.Options{Flags: []string{"--hibernate-after=5m"}}
}

// options returns those of a restore from a bucket, into a new catalog.
func options(t *testing.T, b bucket.Bucket) restore.Options {
	return restore.Options{
		Config: &run.Config{Broker: "a", Data: t.TempDir()}, Logger: slog.New(slog.DiscardHandler),
		KV: memkv.New(memkv.Options{}), Bucket: b, SourceBucket: b,
	}
}

// fromBucketOf returns the options of a restore from a broker's bucket, in place.
func fromBucketOf(t *testing.T, n *nodetest.Node) restore.Options {
	return options(t, n.Cluster().Bucket)
}

// restored runs a restore, and starts a broker of the new cluster with the given jobs paused.
func restored(t *testing.T, o restore.Options, paused ...job.Name) (*nodetest.Node, *restore.Plan) {
	t.Helper()
	plan, err := restore.Run(t.Context(), o)
	if err != nil {
		t.Fatalf("restore: %v", err)
	}
	if !o.AcceptLoss {
		wantSound(t, o.Bucket)
	}
	return start(t, nodetest.Options{KV: o.KV.(*memkv.Store), Bucket: o.Bucket}, paused...), plan.Plan
}

// wantSound checks that fsck finds nothing wrong with a bucket, apart from the garbage of earlier clusters.
func wantSound(t *testing.T, b bucket.Bucket) {
	t.Helper()
	report, err := tiering.Fsck(t.Context(), brokertest.FsckSource{Bucket: b}, tiering.FsckOptions{Dir: t.TempDir(), Pins: func(part []byte) (pins []tiering.Pin, _ error) {
		e, err := catalog.DecodeExport(part)
		for _, row := range e.Shards {
			if !row.Base.IsZero() {
				pins = append(pins, tiering.Pin{Shard: row.ID, ID: archive.ManifestID(row.Base)})
			}
		}
		return pins, err
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range report.Findings {
		if f.Fault != tiering.FaultOrphan {
			t.Errorf("fsck finds %+v", f)
		}
	}
}

// compact runs rounds of the compactor, and waits for their deletes.
func compact(t *testing.T, n *nodetest.Node) {
	t.Helper()
	for range 3 {
		if err := n.Broker.Compactor().Round(t.Context()); err != nil {
			t.Fatalf("round of the compactor: %v", err)
		}
		time.Sleep(30 * time.Second)
	}
}

// pauseRound starts a round of the compactor and holds its upload of a kind of object. Resume
// returns the round's result.
func pauseRound(t *testing.T, n *nodetest.Node, folder string) (resume func() error) {
	t.Helper()
	hold, round := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: folder}), make(chan error, 1)
	go func() { round <- n.Broker.Compactor().Round(t.Context()) }()
	select {
	case <-hold.Arrived():
	case err := <-round:
		t.Fatalf("the round ended with %v, and wrote nothing to %s", err, folder)
	}
	return func() error {
		hold.Release()
		return <-round
	}
}

func takeSnapshot(t *testing.T, n *nodetest.Node) meta.SnapshotID {
	t.Helper()
	row, err := n.Broker.Snapshots().TakeAndWait(t.Context())
	if err != nil || row.State != catalog.SnapshotKept || row.Missing > 0 {
		t.Fatalf("snapshot = %+v, %v, want a complete one", row, err)
	}
	return row.ID
}

func trim(t *testing.T, n *nodetest.Node, id meta.ShardID, before meta.Offset) {
	t.Helper()
	if _, err := n.Broker.Trim(t.Context(), id, before); err != nil {
		t.Fatal(err)
	}
	brokertest.AwaitTrim(n, 10*time.Second, id, before)
}

// archiveEach archives the values one by one, and returns them.
func archiveEach(n *nodetest.Node, id meta.ShardID, values ...string) []string {
	n.Cluster().T.Helper()
	for _, v := range values {
		n.Archive(id, v)
	}
	return values
}

// archiveTogether archives one value in each shard, so that they share packs.
func archiveTogether(t *testing.T, n *nodetest.Node, ids []meta.ShardID, value func(meta.ShardID) string) {
	t.Helper()
	var appends sync.WaitGroup
	for _, id := range ids {
		appends.Go(func() {
			if _, err := n.Send(t.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), value(id)), Level: replica.Archive}); err != nil {
				t.Error(err)
			}
		})
	}
	appends.Wait()
}

func numbered(prefix string, n int) (values []string) {
	for i := range n {
		values = append(values, fmt.Sprint(prefix, " ", i))
	}
	return values
}

// wantRecords checks a shard's start offset and all of its records.
func wantRecords(t *testing.T, n *nodetest.Node, id meta.ShardID, start meta.Offset, want ...string) {
	t.Helper()
	ends, err := n.Broker.CheckTail(n.Cluster().Context(), id)
	if err != nil {
		t.Fatalf("tail of %s: %v", id, err)
	}
	if got := n.Read(id, ends.Start); ends.Start != start || !slices.Equal(got, want) {
		t.Errorf("%s has %.20q from offset %d, want %.20q from offset %d", id.Stream, got, ends.Start, want, start)
	}
}

func wantNoStream(t *testing.T, n *nodetest.Node, name meta.StreamName) {
	t.Helper()
	if row, err := n.Catalog.Stream(t.Context(), name); err == nil {
		t.Errorf("stream %s exists with incarnation %d, want none", name, row.Incarnation)
	}
}

// packWith returns the key of the only pack that contains a text.
func packWith(t *testing.T, b bucket.Bucket, text string) string {
	t.Helper()
	keys := brokertest.ObjectsHolding(t, b, text)
	if len(keys) != 1 || !strings.HasPrefix(keys[0], pack.Folder) {
		t.Fatalf("objects that hold %q = %q, want one pack", text, keys)
	}
	return keys[0]
}

func load(t *testing.T, b bucket.Bucket, key string) []byte {
	t.Helper()
	data, _, err := b.Load(t.Context(), key, 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Clone(data)
}

func put(t *testing.T, b bucket.Bucket, key string, data []byte) {
	t.Helper()
	if _, err := b.Put(t.Context(), key, bucket.Bytes(data), bucket.PutOptions{}); err != nil {
		t.Fatal(err)
	}
}

// remove deletes objects, and returns a function that puts them back.
func remove(t *testing.T, b bucket.Bucket, keys ...string) (putBack func()) {
	t.Helper()
	saved := map[string][]byte{}
	for _, key := range keys {
		saved[key] = load(t, b, key)
	}
	if err := b.Delete(t.Context(), keys); err != nil || len(keys) == 0 {
		t.Fatalf("deleting %q: %v", keys, err)
	}
	return func() {
		for key, data := range saved {
			put(t, b, key, data)
		}
	}
}

// flip changes the byte of an object at a position, which counts from the end if it is negative.
func flip(t *testing.T, b bucket.Bucket, key string, at int) {
	t.Helper()
	data := load(t, b, key)
	data[(at+len(data))%len(data)] ^= 1
	put(t, b, key, data)
}

func firstShard(t *testing.T, p interface {
	EachShard(func(*planner.Shard) error) error
}) (first *planner.Shard) {
	t.Helper()
	if err := p.EachShard(func(sh *planner.Shard) error {
		first = cmp.Or(first, sh)
		return nil
	}); err != nil || first == nil {
		t.Fatalf("the plan has no shard (error %v)", err)
	}
	return first
}
