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
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// replacing is a cluster in which objects replace others.
type replacing struct{ *nodetest.Cluster }

func withReplacing(t *testing.T, test func(*testing.T, replacing), flags ...string) {
	flags = append(flags, "--sweep-interval=5s", "--sweep-grace=5m", "--segment-age=1s")
	nodetest.Run(t, nodetest.Options{Flags: flags}, func(t *testing.T, c *nodetest.Cluster) { test(t, replacing{c}) })
}

func (c replacing) compacted(name string, lag time.Duration) meta.ShardID {
	return c.CreateWith(&varvev1.CreateStreamRequest{Stream: name, Settings: &varvev1.StreamSettings{
		Compact: new(true), CompactionLag: durationpb.New(lag), DeleteRetention: durationpb.New(time.Minute), SegmentBytes: new(uint64(1 << 20)),
	}})[0]
}

// put archives values whose first letters are their keys. A single letter deletes its key.
func (c replacing) put(id meta.ShardID, values ...string) {
	var records []batch.Record
	for _, v := range values {
		r := batch.Record{Key: []byte(v[:1])}
		if len(v) > 1 {
			r.Value = []byte(v)
		}
		records = append(records, r)
	}
	before := c.newest(id).NextOffset
	c.AppendBatch(id, nodetest.Encode(c.T, batch.None, records...))
	c.await(id, "the records are archived", func(m *tiering.Manifest) bool { return m.NextOffset > before })
}

func (c replacing) newest(id meta.ShardID) *tiering.Manifest {
	row, err := c.Any().Catalog.Shard(c.Context(), id)
	c.Must(err)
	m, err := c.Any().Store.Newest(c.Context(), id, row.Lineage, tiering.ManifestID{})
	if c.Must(err); m == nil {
		return new(tiering.Manifest)
	}
	return m
}

func (c replacing) await(id meta.ShardID, what string, holds func(*tiering.Manifest) bool) {
	c.T.Helper()
	c.Within(4*time.Minute, what, func() bool {
		time.Sleep(time.Second)
		return holds(c.newest(id))
	})
}

func (c replacing) merged(name string) (id meta.ShardID, values []string) {
	id = c.compacted(name, time.Hour)
	for i := range 8 {
		values = append(values, fmt.Sprint(i, "x"))
		c.put(id, values[i])
	}
	c.await(id, "the segments are merged", func(m *tiering.Manifest) bool { return len(m.Segments) == 1 })
	return id, values
}

// existing counts the keys that the bucket has.
func (c replacing) existing(keys []string) int {
	return len(slices.DeleteFunc(c.Keys(""), func(key string) bool { return !slices.Contains(keys, key) }))
}

// Rows: T7
func TestT7_ALostSegmentIsRepairedFromWhatItReplaced(t *testing.T) {
	for name, replace := range map[string]func(replacing) (meta.ShardID, []string){
		"merged": func(c replacing) (meta.ShardID, []string) { return c.merged("t/s") },
		"compacted": func(c replacing) (meta.ShardID, []string) {
			id := c.compacted("t/s", time.Minute)
			c.put(id, "a1", "b1", "a2")
			c.await(id, "the shard is compacted", func(m *tiering.Manifest) bool { return m.Compaction != nil && m.Compaction.Clean == 3 })
			return id, []string{"b1", "a2"}
		},
		"unpacked": func(c replacing) (meta.ShardID, []string) {
			id := c.Create("t/s", 1)[0]
			c.put(id, "a1", "b1")
			_, err := c.Any().Catalog.Streams().Update(c.Context(), id.Stream, catalog.StreamConfig{Compact: true, CompactionChanged: true}, 0)
			c.Must(err)
			c.await(id, "the records are in a segment", func(m *tiering.Manifest) bool { return len(m.Packed) == 0 })
			return id, []string{"a1", "b1"}
		},
	} {
		for _, harm := range nodetest.Sized([]nodetest.Harm{nodetest.Missing, nodetest.Truncated, nodetest.Flipped}, []nodetest.Harm{nodetest.Flipped}) {
			t.Run(name+", "+string(harm), func(t *testing.T) {
				withReplacing(t, func(t *testing.T, c replacing) {
					resume := c.PauseJob(job.Scrub)
					id, want := replace(c)
					key := c.newest(id).Segments[0].Key
					inputs := slices.DeleteFunc(c.Keys(""), func(k string) bool {
						return k == key || nodetest.KindOf(k) != "segment" && nodetest.KindOf(k) != "uploaded pack"
					})
					if name == "unpacked" {
						inputs = inputs[:1] // The later pack has no records, and stays.
					}
					c.Must(harm.Apply(c.Context(), c.Bucket, key))
					c.Any().Restart(0) // This empties the cache.
					c.merged("other/s")
					c.Advance(7 * time.Minute)
					if status := c.Health().String(); !strings.Contains(status, key) {
						t.Errorf("status = %s, want it to name %s", status, key)
					}
					if got := c.Keys("streams/other/"); len(got) != 1 {
						t.Errorf("the sound shard has the segments %q, want only the merged one", got)
					}
					resume()
					c.AwaitHealthy()
					c.Advance(7 * time.Minute)
					if n := c.existing(inputs); n != 0 {
						t.Errorf("%d of %q are left after the repair, want none", n, inputs)
					}
					c.Holds(id, want...)
					restored, _ := c.Restored(nodetest.CloneBucket(t, c.Bucket), restore.Options{Deep: true})
					restored.Holds(id, want...)
				})
			})
		}
	}
}

// Rows: K2
func TestARepairFromInputsBringsNoDeletedKeyBack(t *testing.T) {
	for _, survivors := range []uint64{3, 2} { // A second pass drops the null value.
		withReplacing(t, func(t *testing.T, c replacing) {
			id, filler := c.compacted("t/s", time.Minute), strings.Repeat(".", 600<<10) // The two segments are not joined.
			resume := c.PauseJob(job.Compaction)
			c.put(id, "a1", "b"+filler)
			c.put(id, "a", "c"+filler)
			time.Sleep(time.Minute)
			resume()
			c.await(id, "the shard is compacted", func(m *tiering.Manifest) bool {
				return m.Compaction != nil && m.Compaction.Clean == 4 && m.Compaction.Records == survivors
			})
			c.Must(nodetest.Missing.Apply(c.Context(), c.Bucket, c.newest(id).Segments[0].Key))
			c.Any().Restart(0)
			c.Advance(10 * time.Minute)
			note, err := c.Any().Catalog.Damage().OfShard(c.Context(), id)
			if c.Must(err); note.Revision != 0 {
				t.Fatalf("note of damage = %+v, want a repair of the shard with %d records", note, survivors)
			}
			if slices.Contains(c.Read(id, 0), "a1") {
				t.Error("the deleted value is back")
			}
		})
	}
}

func TestTheLastVerifiedSnapshotOutlastsThoseThatFail(t *testing.T) {
	withReplacing(t, func(t *testing.T, c replacing) {
		id := c.compacted("t/s", time.Hour)
		c.put(id, "a1")
		c.Advance(150 * time.Second)
		sound := c.Keys("snapshots/")
		c.put(id, "b1")
		key := c.newest(id).Segments[1].Key
		data, _, err := c.Bucket.Load(c.Context(), key, 1<<20)
		c.Must(err)
		c.Must(nodetest.Missing.Apply(c.Context(), c.Bucket, key))
		c.Advance(8 * time.Minute)
		if n := c.existing(sound); n == 0 || n != len(sound) {
			t.Fatalf("%d of the objects %q are left, want the whole verified snapshot", n, sound)
		}
		_, err = c.Bucket.Put(c.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
		c.Must(err)
		c.Within(5*time.Minute, "the old snapshot is deleted", func() bool { return c.existing(sound) == 0 })
	}, "--snapshot-every=2m", "--snapshot-keep=1")
}

func TestTheFirstCompactionAfterARestoreIsRepairedFromItsInputs(t *testing.T) {
	withReplacing(t, func(t *testing.T, c replacing) {
		id := c.compacted("t/s", time.Minute)
		c.put(id, "a1", "b1", "a2")
		c.await(id, "the shard is compacted", cleanBelow(3))
		c.put(id, "b2", "c1", "c2")
		c.Kill()
		time.Sleep(time.Minute)
		c.Cluster, _ = c.Restored(c.Bucket, restore.Options{})
		_, err := c.Any().Broker.Lead(c.Context(), id)
		c.Must(err)
		c.await(id, "the restored shard is compacted", cleanBelow(6))
		c.Must(nodetest.Missing.Apply(c.Context(), c.Bucket, c.newest(id).Segments[0].Key))
		c.Any().Restart(0) // This empties the cache.
		c.Advance(10 * time.Minute)
		c.Holds(id, "a2", "b2", "c2")
	})
}

func cleanBelow(offset meta.Offset) func(*tiering.Manifest) bool {
	return func(m *tiering.Manifest) bool { return m.Compaction != nil && m.Compaction.Clean == offset }
}

func TestAPackWithADamagedDirectoryStaysWhileItsReplacementIsDamaged(t *testing.T) {
	withReplacing(t, func(t *testing.T, c replacing) {
		defer c.PauseJob(job.Scrub)()
		id := c.Create("t/s", 1)[0]
		c.put(id, "a1", "b1")
		input := slices.DeleteFunc(c.Keys(""), func(key string) bool { return nodetest.KindOf(key) != "uploaded pack" })[:1]
		_, err := c.Any().Catalog.Streams().Update(c.Context(), id.Stream, catalog.StreamConfig{Compact: true, CompactionChanged: true}, 0)
		c.Must(err)
		c.await(id, "the records are in a segment", func(m *tiering.Manifest) bool { return len(m.Packed) == 0 })
		c.Advance(2 * time.Minute) // The pack is discarded, and waits for the end of its grace.
		data, _, err := c.Bucket.Load(c.Context(), input[0], 1<<20)
		c.Must(err)
		data[len(data)-1] ^= 1
		_, err = c.Bucket.Put(c.Context(), input[0], bucket.Bytes(data), bucket.PutOptions{})
		c.Must(err)
		c.Must(nodetest.Flipped.Apply(c.Context(), c.Bucket, c.newest(id).Segments[0].Key))
		c.Advance(10 * time.Minute)
		if c.existing(input) == 0 {
			t.Error("the pack with the last copy of the records was deleted")
		}
	}, "--cache-memory=1")
}
