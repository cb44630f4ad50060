package upkeep_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/brokertest"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering"
)

func TestDeletedRecordsAreErasedFromEveryLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.Trio(t, servicetest.Options{})
		id, other := c.Nodes[0].Create("logs/app"), c.Nodes[0].Create("logs/other")
		var kept []string
		for i := range 12 { // through several files, some of which are recycled
			appendOne := c.Append
			if i == 8 {
				appendOne = c.Archive
			}
			appendOne(id, strings.Repeat("secret.", 40_000))
			kept = append(kept, "kept")
			c.Append(other, "kept")
		}
		time.Sleep(time.Minute)
		idle, down, killed := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		for _, n := range c.Nodes {
			if len(brokertest.FilesHolding(t, n, "secret.")) < 2 {
				t.Fatalf("broker %s does not hold the records in several files", n.ID)
			}
		}
		down.Kill()
		idle.Delete(id)
		time.Sleep(100 * time.Millisecond)
		if err := killed.Broker.Checkpoint(t.Context()); err != nil { // its log no longer tells of the delete
			t.Fatal(err)
		}
		killed.Kill()
		killed.Restart(nil)
		down.Restart(nil)
		brokertest.AwaitAll(c, time.Minute, "every log to be erased", func(n *servicetest.Node) bool {
			return len(brokertest.FilesHolding(t, n, "secret.")) == 0
		})
		for _, n := range c.Nodes {
			n.Kill()
			n.Restart(nil)
			c.Lead(n, other)
			brokertest.Want(t, n.Read(other, 0), kept...)
		}
	})
}

// A broker without a replica, which does not purge the stream either, has cached it.
func TestDeletedRecordsAreErasedFromEveryCache(t *testing.T) {
	cache := t.TempDir()
	cached := func(text string) (found bool) {
		_ = filepath.WalkDir(cache, func(name string, _ fs.DirEntry, _ error) error {
			b, _ := os.ReadFile(name) // directories and removed files hold nothing
			found = found || bytes.Contains(b, []byte(text))
			return nil
		})
		return found
	}
	synctest.Test(t, func(t *testing.T) {
		// The writer is the controller, so its setting decides whether the reader gets a replica.
		c := servicetest.StartCluster(t, 1, servicetest.Options{Copies: 1})
		writer := c.Nodes[0]
		id, other := writer.Create("logs/app"), writer.Create("logs/other")
		writer.Archive(id, "secret.")
		writer.Archive(other, "kept.")
		reader := servicetest.Start(t, servicetest.Options{
			World: servicetest.World{KV: writer.KV, Bucket: writer.Bucket}, ID: "z", Peers: c.Peers, Copies: 1,
			Tiering: func(o *tiering.Options) {
				o.DiskDir, o.DiskBytes, o.DiskFree = cache, 64<<20, func() (uint64, error) { return 1 << 30, nil }
			},
		})
		for range 2 {
			for shard, value := range map[meta.ShardID]string{id: "secret.", other: "kept."} {
				got, _ := reader.TryRead(t.Context(), shard, 0) // ends with the name of the leader
				brokertest.Want(t, got, value)
			}
			time.Sleep(30 * time.Second)
		}
		if row, err := writer.Catalog.Shard(t.Context(), id); err != nil || len(row.Members) != 1 {
			t.Fatalf("members = %v (error %v), want only the writer", row.Members, err)
		}
		if !cached("secret.") {
			t.Fatal("the reader has not cached the records")
		}
		writer.Delete(id)
		brokertest.Await(t, time.Minute, "the cache to be erased", func() bool { return !cached("secret.") })
		if cached("secret.") || !cached("kept.") {
			t.Fatalf("deleted stream cached: %v, other stream cached: %v; want only the other", cached("secret."), cached("kept."))
		}
	})
}
