package edge_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/servicetest"
)

func TestATableIsTheSameAfterCompaction(t *testing.T) {
	for name, sleep := range map[string]time.Duration{"awake": 0, "hibernating": 10 * time.Second} {
		t.Run(name, func(t *testing.T) {
			bubble(t, settings{node: servicetest.Options{Sleep: sleep, Purge: time.Minute}}, func(t *testing.T, w *world) {
				c, second := compacted{w, w.sdkClient()}, durationpb.New(time.Second)
				kv := createTable(t, c.sdk, sdk.CreateOptions{Settings: &sdk.StreamSettings{CompactionLag: second, DeleteRetention: second}})
				first := kv.put("k", "1")
				kv.add("n", 5, 5, sdk.RequestID("once"))
				kv.put("brief", "v", sdk.TTL(time.Hour))
				kv.add("n", 1, 6)
				version := kv.put("k", "2")
				kv.put("gone", "v")
				c.set(tableName, "plain=1", "plain=2", "gone") // The index does not see these before they are compacted.

				time.Sleep(9 * time.Minute)
				c.same("within the retry window", c.offsets(tableName), span(0, 9)...)
				if sleep > 0 {
					kv.add("n", 5, 5, sdk.RequestID("once"))
				}
				time.Sleep(21 * time.Minute)
				c.same("after compaction", c.offsets(tableName), 2, 3, 4, 7)
				kv.holds("brief=v", "k=2", "n=6", "plain=2")
				kv.watch(sdk.WatchOptions{Key: "k", After: first})("reset", "k=2", "synced")
				expect := kv.watch(sdk.WatchOptions{Current: true})
				expect("brief=v", "k=2", "n=6", "plain=2", "synced")

				kv.put("gone", "again", sdk.IfAbsent())
				kv.put("k", "3", sdk.IfVersion(version))
				kv.add("n", 1, 7)
				expect("gone=again", "k=3", "n=7")
				time.Sleep(31 * time.Minute)
				kv.holds("gone=again", "k=3", "n=7", "plain=2")
			})
		})
	}
}
