package feature_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestATableIsTheSameAfterCompaction(t *testing.T) {
	for name, sleep := range map[string]time.Duration{"awake": 0, "hibernating": 10 * time.Second} {
		t.Run(name, func(t *testing.T) {
			options := nodetest.Options{Flags: []string{"--hibernate-after=" + sleep.String()}}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				client, second := c.SDK(sdk.Options{}), durationpb.New(time.Second)
				kv := createTable(t, client, sdk.CreateOptions{Settings: &sdk.StreamSettings{CompactionLag: second, DeleteRetention: second}})
				first := kv.put("k", "1")
				kv.add("n", 5, 5, sdk.RequestID("once"))
				kv.put("brief", "v", sdk.TTL(time.Hour))
				kv.add("n", 1, 6)
				version := kv.put("k", "2")
				kv.put("gone", "v")
				// The index does not see these before they are compacted.
				plain := []sdk.Record{{Key: []byte("plain"), Value: []byte("1")}, {Key: []byte("plain"), Value: []byte("2")}, {Key: []byte("gone")}}
				if _, err := client.Append(t.Context(), tableName, plain, sdk.AppendOptions{Ack: sdk.AckArchive}); err != nil {
					t.Fatal(err)
				}

				c.Advance(9 * time.Minute)
				wantOffsets(t, client, "within the retry window", 0, 1, 2, 3, 4, 5, 6, 7, 8)
				if sleep > 0 {
					kv.add("n", 5, 5, sdk.RequestID("once"))
				}
				c.Advance(21 * time.Minute)
				wantOffsets(t, client, "after compaction", 2, 3, 4, 7)
				kv.holds("brief=v", "k=2", "n=6", "plain=2")
				kv.watch(sdk.WatchOptions{Key: "k", After: first})("reset", "k=2", "synced")
				expect := kv.watch(sdk.WatchOptions{Current: true})
				expect("brief=v", "k=2", "n=6", "plain=2", "synced")

				kv.put("gone", "again", sdk.IfAbsent())
				kv.put("k", "3", sdk.IfVersion(version))
				kv.add("n", 1, 7)
				expect("gone=again", "k=3", "n=7")
				c.Advance(31 * time.Minute)
				kv.holds("gone=again", "k=3", "n=7", "plain=2")
			})
		})
	}
}

// wantOffsets checks which records the table's stream holds.
func wantOffsets(t *testing.T, client *sdk.Client, when string, want ...uint64) {
	t.Helper()
	var got []uint64
	for r, err := range client.Read(t.Context(), tableName, sdk.FromStart()) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, r.Offset)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: offsets = %v, want %v", when, got, want)
	}
}
