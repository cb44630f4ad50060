package storage_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestDeletedRecordsAreErasedFromEveryLog(t *testing.T) {
	nodetest.Run(t, options(3), func(t *testing.T, c *nodetest.Cluster) {
		id, other := c.Create("logs/app", 1)[0], c.Create("logs/other", 1)[0]
		var kept []string
		for i := range 12 { // through several files, some of which are recycled
			appendOne := c.Append
			if i == 8 {
				appendOne = c.Archive
			}
			appendOne(id, strings.Repeat("secret.", 80_000))
			kept = append(kept, "kept")
			c.Append(other, "kept")
		}
		time.Sleep(time.Minute)
		down, killed := c.Nodes[1], c.Nodes[2]
		for _, n := range c.Nodes {
			if len(brokertest.FilesHolding(t, n.Disk, "secret.")) < 2 {
				t.Fatalf("broker %s does not hold the records in several files", n.ID)
			}
		}
		down.Kill()
		c.Delete(id)
		time.Sleep(100 * time.Millisecond)
		if err := killed.Broker.Checkpoint(t.Context()); err != nil { // its log no longer tells of the delete
			t.Fatal(err)
		}
		killed.Kill()
		killed.Start()
		down.Start()
		holds := func(n *nodetest.Node) bool {
			return len(brokertest.FilesHolding(t, n.Disk, "secret.")) > 0
		}
		c.Within(time.Minute, "every log is erased", func() bool { return !slices.ContainsFunc(c.Nodes, holds) })
		for _, n := range c.Nodes {
			n.Kill()
			n.Start()
			c.Lead(n, other)
			brokertest.Want(t, c.Read(other, 0), kept...)
		}
	})
}

// A broker without a replica, which does not purge the stream either, has cached it.
func TestDeletedRecordsAreErasedFromEveryCache(t *testing.T) {
	cached := func(n *nodetest.Node, text string) (found bool) {
		_ = filepath.WalkDir(n.Data(), func(name string, _ fs.DirEntry, _ error) error {
			b, _ := os.ReadFile(name) // directories and removed files hold nothing
			found = found || bytes.Contains(b, []byte(text))
			return nil
		})
		return found
	}
	synctest.Test(t, func(t *testing.T) {
		// The writer is the controller, so its setting decides whether the reader gets a replica.
		c := nodetest.Start(t, options(1, "--replicas=1"))
		writer := c.Nodes[0]
		id, other := writer.Create("logs/app"), writer.Create("logs/other")
		writer.Archive(id, "secret.")
		writer.Archive(other, "kept.")
		reader := c.NewNode()
		c.Start()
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
		if !cached(reader, "secret.") {
			t.Fatal("the reader has not cached the records")
		}
		writer.Delete(id)
		brokertest.Await(t, time.Minute, "the cache to be erased", func() bool { return !cached(reader, "secret.") })
		if cached(reader, "secret.") || !cached(reader, "kept.") {
			t.Fatalf("deleted stream cached: %v, other stream cached: %v; want only the other", cached(reader, "secret."), cached(reader, "kept."))
		}
	})
}
