package feature_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const erasedTable = "n/profiles"

func createErasedTable(c *nodetest.Cluster) meta.ShardID {
	settings := &sdk.StreamSettings{Compact: new(true), Table: new(true)}
	return c.CreateWith(&varvev1.CreateStreamRequest{Stream: erasedTable, Settings: settings})[0]
}

// appendValue deletes the key if the value is nil.
func appendValue(c *nodetest.Cluster, id meta.ShardID, key string, value []byte) {
	c.T.Helper()
	c.AppendBatch(id, nodetest.Encode(c.T, batch.None, batch.Record{Key: []byte(key), Value: value}))
}

// Hibernation also erases the log, so the table stays awake as a busy one does.
func TestDeletedValuesOfATableLeaveTheLogs(t *testing.T) {
	for name, row := range map[string]struct {
		brokers      int
		idle, within time.Duration // Before and after the delete.
	}{
		"followers in the first pass": {brokers: 3, within: 61 * time.Minute},
		"a later pass":                {brokers: 1, idle: 61 * time.Minute, within: 8*time.Hour + time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			flags := []string{"--hibernate-after=0", "--wal-file-size=2MiB"}
			nodetest.Run(t, nodetest.Options{Brokers: row.brokers, Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
				id := createErasedTable(c)
				appendValue(c, id, "ada", []byte("public"))
				c.Advance(row.idle)
				appendValue(c, id, "bob", []byte(purgedValue))
				appendValue(c, id, "bob", nil)
				c.Advance(time.Second)
				for _, n := range c.Nodes {
					if !logHasPurgedValue(t, n) {
						t.Fatalf("the log of broker %s has no value that could be erased", n.ID)
					}
				}
				c.Advance(row.within)
				for _, n := range c.Nodes {
					if logHasPurgedValue(t, n) {
						t.Errorf("the log of broker %s has a deleted value after %s", n.ID, row.within)
					}
				}
			})
		})
	}
}

func TestDeletedValuesOfATableLeaveTheDiskCache(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Any()
		c.Must(os.MkdirAll(n.Data(), 0o700)) // The cache asks for the free space there.
		id := createErasedTable(c)
		appendValue(c, id, "bob", []byte(purgedValue))
		for i := range 12 { // So much gets a segment of its own. Packs are not cached on disk.
			appendValue(c, id, fmt.Sprint("ada", i), []byte(strings.Repeat("x", 900<<10)))
		}
		c.Advance(20 * time.Minute)
		c.AwaitHibernation(id)
		for range 2 {
			read := &varvev1.ReadRequest{Stream: erasedTable, Start: &varvev1.ReadRequest_Offset{}, MaxRecords: new(uint64(1))}
			c.Must(errorOf(n.Client.Streams.Read(c.Context(), read)))
			c.Advance(30 * time.Second)
		}
		if !cacheHasPurgedValue(n) {
			t.Fatal("the disk cache has no value that could be erased")
		}
		appendValue(c, id, "bob", nil)
		c.Advance(32 * time.Hour)
		if cacheHasPurgedValue(n) {
			t.Error("the disk cache has a deleted value 8 hours after the maximum compaction lag")
		}
	})
}
