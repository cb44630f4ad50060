package kafka_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// archiveVersions archives values of three keys, some into packs and some into segments. It returns the values.
func (w *world) archiveVersions(id meta.ShardID, prefix string) (values []string) {
	for i := range 18 {
		values = append(values, fmt.Sprintf("%s-%02d", prefix, i))
		r := batch.Record{Key: []byte{byte(i % 3)}, Value: []byte(values[i])}
		if i%5 == 1 || i%5 == 2 {
			r.Headers = []batch.Header{{Key: "padding", Value: make([]byte, 64<<10)}}
		}
		w.storeRecords(id, recordapi.AckArchive, r)
	}
	return values
}

func (w *world) setPolicy(policy string) {
	w.t.Helper()
	if code := adminAlter(w.dial(w.Any()), "t", "cleanup.policy="+policy, "min.compaction.lag.ms=1000"); code != 0 {
		w.t.Fatalf("setting cleanup.policy=%s: code %d, want 0", policy, code)
	}
	w.Advance(time.Minute)
}

func (w *world) bucketHas(text string) bool {
	objects, err := nodetest.Objects(w.t.Context(), w.Bucket)
	w.Must(err)
	return slices.ContainsFunc(slices.Collect(maps.Values(objects)), func(b []byte) bool { return bytes.Contains(b, []byte(text)) })
}

func TestCompactionCanBeTurnedOnAndOff(t *testing.T) {
	for _, width := range []int{0, 4} { // With 4, packed records lie between the segments of index objects.
		s := settings{
			flags: []string{"--shared-below=32KiB", "--segment-age=10s", "--hibernate-after=20s", "--sweep-interval=1s", "--sweep-grace=5s", "--snapshot-every=0"},
			store: func(o *tiering.Options) { o.Twins.ManifestWidth = width },
		}
		bubble(t, s, func(t *testing.T, w *world) {
			id := w.createTopic("t", 1).Shard(0)
			w.Archive(id, "trimmed", "keyless")
			w.trimShard(id, 1)
			old := w.archiveVersions(id, "old")
			for _, value := range []string{"replaced", old[17]} {
				w.storeRecords(id, recordapi.AckQuorum, batch.Record{Key: []byte{2}, Value: []byte(value)})
			}
			w.Append(w.createTopic("neighbour", 1).Shard(0), "kept")
			w.Advance(10 * time.Second) // This and the last values go into one pack.
			snapshot := w.Snapshot()
			w.AwaitHibernation(id)
			wantValues := func(c *nodetest.Cluster, want ...string) {
				t.Helper()
				if got := c.Read(id, 1); !slices.Equal(got, append([]string{"keyless"}, want...)) {
					t.Fatalf("values = %v, want keyless and %v", got, want)
				}
			}

			w.setPolicy("compact")
			wantValues(w.Cluster, old[15:]...)
			earlier, _ := w.Restored(nodetest.CloneBucket(t, w.Bucket), restore.Options{Snapshot: snapshot})
			wantValues(earlier, slices.Concat(old, []string{"replaced", old[17]})...)
			earlier.Kill()
			heal := w.Any().Faults.Inject(fault.Fault{Op: fault.Get, Key: ".pack", Times: -1, Before: bucket.ErrDenied}) // The first rewrites fail.
			w.Must(w.SDK(sdk.Options{}).DeleteSnapshot(t.Context(), snapshot))
			w.Advance(time.Minute)
			if faults := nodetest.Faults(t, w.Bucket); len(faults) > 0 || !w.bucketHas("replaced") {
				t.Errorf("fsck finds %v, want the unreadable pack to stay without a fault", faults)
			}
			heal()
			w.Advance(time.Minute)
			if slices.ContainsFunc(old[:15], w.bucketHas) || w.bucketHas("replaced") || !w.bucketHas("kept") {
				t.Error("the bucket still has a replaced value, or has lost that of another stream")
			}

			w.setPolicy("delete")
			later := w.archiveVersions(id, "new")
			w.Advance(time.Minute)
			wantValues(w.Cluster, slices.Concat(old[15:], later)...)
			w.setPolicy("compact")
			w.AwaitHealthy()
			w.Kill()
			if faults := nodetest.Faults(t, w.Bucket); len(faults) > 0 {
				t.Errorf("fsck finds %v, want nothing", faults)
			}
			restored, _ := w.Restored(w.Bucket, restore.Options{})
			wantValues(restored, later[15:]...)
		})
	}
}

func TestACorruptShardRowDoesNotKeepAnotherTopicsReplacedValues(t *testing.T) {
	flags := []string{"--segment-age=10s", "--hibernate-after=20s", "--sweep-interval=1s", "--sweep-grace=5s", "--snapshot-every=0"}
	bubble(t, settings{flags: flags}, func(t *testing.T, w *world) {
		ids := []meta.ShardID{w.createTopic("t", 1).Shard(0), w.createTopic("broken", 1).Shard(0)}
		resume := w.PauseJob(job.Compactor)
		for _, id := range ids {
			for _, value := range []string{"-replaced", "-newest"} {
				w.storeRecords(id, recordapi.AckArchive, batch.Record{Key: []byte("k"), Value: []byte(id.Stream.Name + value)})
			}
			adminAlter(w.dial(w.Any()), id.Stream.Name, "cleanup.policy=compact", "min.compaction.lag.ms=1000")
		}
		w.Advance(time.Minute)
		w.AwaitHibernation(ids...)
		_, err := w.KV.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "shards/" + ids[1].Key(), Value: []byte("corrupt")}}})
		w.Must(err)
		resume()
		w.Within(5*time.Minute, "the replaced value is gone", func() bool { return !w.bucketHas("t-replaced") })
	})
}

func TestTablesKeepTheirCompaction(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		for name, config := range map[string]api.StreamConfig{
			"marked": {Compact: true, Table: true, Properties: catalog.Properties{"cleanup.policy": "compact"}}, "released": {Compact: true},
		} {
			w.createWith(name, config)
			if code := adminReplace(w.dial(w.Any()), name, "cleanup.policy=delete"); code != kafka.CodeInvalidConfig {
				t.Errorf("replacing the configs of table %s: code %d, want INVALID_CONFIG", name, code)
			}
		}
	})
}
