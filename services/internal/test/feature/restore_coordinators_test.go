package feature_test

import (
	"testing"

	"github.com/varve-io/varve/meta"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// The streams of the coordinators are so new that only the broker's log knows of them, and of only one shard of each.
func TestOldLogsRestoreAllShardsOfTheCoordinators(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--wal-file-size=2MiB"}}, func(t *testing.T, w world) {
		w.Archive(w.Create("n/a", 1)[0], "1")
		w.BucketOutage()
		w.commit("2", "n/a")
		_, err := w.Any().Client.Consumers.JoinGroup(w.Context(), &v1.JoinGroupRequest{Group: "n/g", Streams: []string{"n/a"}, Member: "m"})
		w.Must(err)
		shards := func(c *nodetest.Cluster) (counts [2]uint32) {
			for i, name := range []string{"groups", "transactions"} {
				row, err := c.Any().Catalog.Stream(c.Context(), meta.InternalStream(name))
				c.Must(err)
				counts[i] = row.Shards
			}
			return counts
		}
		want := shards(w.Cluster)
		w.Kill()
		restored, _ := w.Restored(w.Bucket, restore.Options{Logs: []restore.LogDir{w.Nodes[0].LogDir()}})
		if got := shards(restored); got != want {
			t.Errorf("the groups and the transactions have %v shards, want %v", got, want)
		}
	})
}
