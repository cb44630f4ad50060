package feature_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func logHasPurgedValue(t *testing.T, n *nodetest.Node) bool {
	return len(brokertest.FilesHolding(t, n.Disk, purgedValue)) > 0
}

func cacheHasPurgedValue(n *nodetest.Node) (found bool) {
	_ = filepath.WalkDir(n.Data(), func(name string, _ fs.DirEntry, _ error) error {
		data, _ := os.ReadFile(name) // Directories and removed files hold nothing.
		found = found || bytes.Contains(data, []byte(purgedValue))
		return nil
	})
	return found
}

func (w *feedWorld) hasReplica(n *nodetest.Node, id meta.ShardID) bool {
	w.T.Helper()
	row, err := n.Catalog.Shard(w.Context(), id)
	w.Must(err)
	return slices.ContainsFunc(row.Members, func(m meta.Member) bool { return m.Broker == n.ID })
}

// sourceApartFromFeed creates a source, and returns its name and a broker that has a replica of the feed but none of it.
func (w *feedWorld) sourceApartFromFeed() (name string, feedOnly *nodetest.Node) {
	w.T.Helper()
	for i := range 10 {
		name = fmt.Sprint("bob", i)
		id := w.source(name, "public")
		for _, n := range w.Nodes {
			if w.hasReplica(n, w.feed) && !w.hasReplica(n, id) {
				w.Append(id, purgedValue)
				return "n/chat/" + name, n
			}
		}
	}
	w.T.Fatal("every source is on the brokers of the feed")
	return "", nil
}

// The erasure of a source takes along the archived copies in the same log, and so does the hibernation of the feed. So
// the feed stays awake, and one of its brokers has no replica of the source.
func TestPurgedCopiesLeaveTheLogs(t *testing.T) {
	flags := []string{"--hibernate-after=0", "--wal-file-size=2MiB"}
	nodetest.Run(t, nodetest.Options{Brokers: 4, Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		w.source("ada", "public")
		w.awaitCopies(1)
		bob, feedOnly := w.sourceApartFromFeed()
		w.Advance(time.Minute)
		w.purge(bob)
		purged := time.Now()
		w.Advance(2 * time.Minute)
		if !logHasPurgedValue(t, feedOnly) {
			t.Fatalf("the log of broker %s has no copy that could be erased", feedOnly.ID)
		}
		for _, n := range w.Nodes {
			for logHasPurgedValue(t, n) {
				if time.Since(purged) > 24*time.Hour {
					t.Fatalf("the log of broker %s has a purged value after a day", n.ID)
				}
				w.Advance(15 * time.Minute)
			}
		}
	})
}

func TestPurgedCopiesLeaveTheDiskCache(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Any()
		c.Must(os.MkdirAll(n.Data(), 0o700)) // The cache asks for the free space there.
		w := newFeedWorld(c)
		w.source("bob", purgedValue)
		ada := w.source("ada", "public")
		for range 12 { // So much gets a segment of its own. Packs are not cached on disk.
			w.Append(ada, strings.Repeat("x", 900<<10))
		}
		w.AwaitHibernation(w.feed)
		readTwice := func() {
			for range 2 {
				read := &varvev1.ReadRequest{Stream: feedStream, Start: &varvev1.ReadRequest_Offset{}, MaxRecords: new(uint64(1))}
				w.Must(errorOf(n.Client.Streams.Read(w.Context(), read)))
				w.Advance(30 * time.Second)
			}
		}
		readTwice()
		if !cacheHasPurgedValue(n) {
			t.Fatal("the disk cache has no copy that could be erased")
		}
		w.purge("n/chat/bob")
		for range 7 { // Until the segment is rewritten, a reader brings it into the cache again.
			w.Advance(3 * time.Hour)
			readTwice()
		}
		if cacheHasPurgedValue(n) {
			t.Error("the disk cache has a purged value after 21 hours")
		}
	})
}
