package storage_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// large pads a value so that compaction does not join two segments that each have one.
func large(value string) string { return value + strings.Repeat(".", 600<<10) }

// compactTogether compacts all that write appends in one pass, and waits until the null values are dropped.
func (c replacing) compactTogether(id meta.ShardID, write func()) {
	resume := c.PauseJob(job.Compaction)
	write()
	time.Sleep(time.Minute)
	resume()
	c.await(id, "the shard is compacted and has no null values", func(m *tiering.Manifest) bool {
		return cleanBelow(m.NextOffset)(m) && len(m.Compaction.Deletes) == 0
	})
}

func (c replacing) lose(keys ...string) {
	for _, key := range keys {
		c.Must(nodetest.Missing.Apply(c.Context(), c.Bucket, key))
	}
	c.Any().Restart(0) // This empties the cache.
}

// wantRepaired repairs a shard, and checks its values before a compaction can change them.
// Without values, it expects that the repair rewrites nothing.
func (c replacing) wantRepaired(id meta.ShardID, want ...string) {
	c.T.Helper()
	c.PauseJob(job.Compaction)
	_, err := c.Any().Broker.Lead(c.Context(), id)
	c.Must(err)
	r, err := c.Any().Broker.Archiver().Repair(c.Context(), id, true)
	if c.Must(err); (r.Rewritten > 0) != (len(want) > 0) {
		c.T.Fatalf("repair = %+v, want it to recover %q", r, want)
	}
	if len(want) == 0 {
		return
	}
	got := c.Read(id, r.Start)
	for i := range got {
		got[i] = strings.TrimRight(got[i], ".")
	}
	if !slices.Equal(got, want) {
		c.T.Errorf("values after the repair = %q, want %q", got, want)
	}
}

func withInputs(t *testing.T, name string, test func(replacing, meta.ShardID)) {
	t.Run(name, func(t *testing.T) {
		flags := []string{"--sweep-interval=5s", "--sweep-grace=30m", "--segment-age=1s"}
		nodetest.Run(t, nodetest.Options{Flags: flags}, func(_ *testing.T, cluster *nodetest.Cluster) {
			c := replacing{cluster}
			c.PauseJob(job.Scrub)
			test(c, c.compacted("t/s", time.Minute))
		})
	})
}

// Rows: K2
func TestARepairFromInputsAppliesDroppedDeletes(t *testing.T) {
	// deleteAndDrop returns the key of the segment that had the null value.
	deleteAndDrop := func(c replacing, id meta.ShardID) (nulls string) {
		c.compactTogether(id, func() {
			c.put(id, "d1", "a1", large("b1"))
			c.put(id, "a", large("c1"))
			nulls = c.newest(id).Segments[1].Key
		})
		return nulls
	}
	withInputs(t, "the repaired segment is lost too", func(c replacing, id meta.ShardID) {
		deleteAndDrop(c, id)
		for range 2 {
			c.lose(c.newest(id).Segments[0].Key)
			c.wantRepaired(id, "d1", "b1", "c1")
		}
	})
	withInputs(t, "the null value is in no object", func(c replacing, id meta.ShardID) {
		nulls := deleteAndDrop(c, id)
		c.lose(nulls, c.newest(id).Segments[0].Key)
		c.wantRepaired(id)
	})
	withInputs(t, "the null value is newer than the inputs' manifest", func(c replacing, id meta.ShardID) {
		deleteAndDrop(c, id)
		input := c.newest(id).Segments[0].Key
		c.compactTogether(id, func() {
			c.put(id, "d", "a2", large("e1"))
			c.put(id, large("f1"))
		})
		c.lose(input, c.newest(id).Segments[0].Key)
		c.wantRepaired(id, "b1", "c1", "a2", "e1", "f1")
	})
	withInputs(t, "trimmed within a batch", func(c replacing, id meta.ShardID) {
		deleteAndDrop(c, id)
		_, err := c.Any().Broker.Trim(c.Context(), id, 1)
		c.Must(err)
		c.lose(c.newest(id).Segments[0].Key)
		c.wantRepaired(id, "b1", "c1")
	})
	withInputs(t, "aborted records", func(c replacing, id meta.ShardID) {
		abort := func(r sdk.Record) {
			refused := errors.New("refused")
			err := c.Any().SDK().Transact(c.Context(), func(tx *sdk.Tx) error {
				c.Must(tx.Append(c.Context(), "t/s", r))
				return refused
			})
			if !errors.Is(err, refused) {
				c.T.Fatalf("transaction: %v, want an abort", err)
			}
			c.Must(c.Any().Broker.Archive(c.Context(), id))
		}
		c.compactTogether(id, func() {
			abort(sdk.Record{Key: []byte("x"), Value: []byte("x1")})
			c.put(id, "a1", large("b1"))
			c.put(id, "a", large("c1"))
			abort(sdk.Record{Key: []byte("b")})
			c.put(id, "d1")
		})
		c.lose(c.newest(id).Segments[0].Key)
		c.wantRepaired(id, "b1", "c1", "d1")
	})
}

// Rows: K2
func TestARepairUsesCompactedInputsOnlyOfAnAncestor(t *testing.T) {
	// compactOnce leaves a compacted segment whose inputs are gone, and returns its key.
	compactOnce := func(c replacing, id meta.ShardID) string {
		c.compactTogether(id, func() { c.put(id, "a0", "a1", large("b1")) })
		c.Advance(35 * time.Minute)
		return c.newest(id).Segments[0].Key
	}
	// goOn writes manifests until none is left that names a parent in the earlier lineage.
	goOn := func(c replacing, id meta.ShardID) {
		for _, value := range []string{"x1", "y1", "z1"} {
			c.AppendBatch(id, nodetest.Encode(c.T, batch.None, batch.Record{Key: []byte(value), Value: []byte(value)}))
			c.Advance(20 * time.Second)
		}
	}
	restored := func(c replacing, o restore.Options) replacing {
		c.Kill()
		time.Sleep(time.Minute)
		c.Cluster, _ = c.Restored(c.Bucket, o)
		c.PauseJob(job.Scrub)
		return c
	}
	for name, branch := range map[string]func(replacing, meta.ShardID) replacing{
		"restore": func(c replacing, _ meta.ShardID) replacing { return restored(c, restore.Options{}) },
		"abandon": func(c replacing, id meta.ShardID) replacing {
			n := c.Any()
			row, err := n.Catalog.Shard(c.Context(), id)
			c.Must(err)
			n.Kill()
			n.Disk = vfstest.NewMem(0)
			n.Start()
			_, err = n.Broker.Abandon(c.Context(), id, []meta.StorageID{row.Members[0].Storage}, false)
			c.Must(err)
			return c
		},
	} {
		withInputs(t, name, func(c replacing, id meta.ShardID) {
			compactOnce(c, id)
			c.compactTogether(id, func() { c.put(id, "a", large("c1")) })
			c.PauseJob(job.Compaction)
			c.put(id, "w1") // Only a shard that is awake can be abandoned.
			c = branch(c, id)
			goOn(c, id)
			c.lose(c.newest(id).Segments[0].Key)
			c.wantRepaired(id, "b1", "c1", "w1", "x1", "y1", "z1")
		})
	}
	withInputs(t, "the restore has discarded the compaction", func(c replacing, id meta.ShardID) {
		key := compactOnce(c, id)
		snapshot := c.Snapshot()
		c.compactTogether(id, func() { c.put(id, "a", large("c1")) })
		c = restored(c, restore.Options{Snapshot: snapshot})
		goOn(c, id)
		c.lose(key)
		c.wantRepaired(id)
	})
}
