package kafka_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

const largeBatches = 40

// archiveLarge archives batches of 100 kB, whose values are their offsets.
func (w *world) archiveLarge(id meta.ShardID) {
	for i := range largeBatches {
		level := recordapi.AckQuorum
		if i == largeBatches-1 {
			level = recordapi.AckArchive
		}
		w.storeRecords(id, level, batch.Record{Key: fmt.Append(nil, i), Value: []byte(fetchPadded(fmt.Sprint(i), 100_000))})
	}
	w.Settle()
}

// scanLarge fetches those batches two at a time, and returns how many came from the bucket.
func (w *world) scanLarge(t *testing.T, topic string) int {
	const metric = `varve_read_records_total{from="bucket"}`
	c, before := w.dial(w.Nodes[0]), w.Nodes[0].Scrape()[metric]
	for i := 0; i < largeBatches; i += 2 {
		r := fetchWaiting(fetchOf(topic, int64(i)))
		r.MaxBytes = 250_000
		wantFetched(t, c.fetch(r), fmt.Sprintf("%d:%[1]d %d:%[2]d", i, i+1))
	}
	return int(w.Nodes[0].Scrape()[metric] - before)
}

func TestArchivedBatchesComeFromTheLogUnlessCompactionMayRemoveThem(t *testing.T) {
	bubble(t, inSegments(settings{}), func(t *testing.T, w *world) {
		id := w.createTopic("orders", 1).Shard(0)
		w.archiveLarge(id)
		if cold := w.scanLarge(t, "orders"); cold != 0 {
			t.Errorf("%d records came from the bucket, want none", cold)
		}
		w.trimShard(id, 2)
		wantFetched(t, w.dial(w.Nodes[0]).fetch(fetchOf("orders", 0)), "code 1")

		w.archiveLarge(w.createWith("keyed", api.StreamConfig{Compact: true}))
		if cold := w.scanLarge(t, "keyed"); cold < largeBatches {
			t.Errorf("%d records of a compacted stream came from the bucket, want all %d", cold, largeBatches)
		}
	})
}

func TestLentBatchesStayValidUntilTheirRelease(t *testing.T) {
	for _, cold := range []bool{false, true} {
		bubble(t, inSegments(settings{flags: []string{"--cache-memory=1MiB"}}), func(t *testing.T, w *world) {
			w.archiveLarge(w.createWith("orders", api.StreamConfig{Compact: cold}))
			f := w.Nodes[0].API.NewFetcher(recordapi.FetcherOptions{})
			var results []recordapi.FetchResult
			for i := 0; i < largeBatches; i += 8 {
				results = append(results, f.Fetch(t.Context(), w.root, recordapi.FetchRequest{
					Namespace: "default", MinBytes: 1, MaxBytes: 850_000, Lend: func(int, int) bool { return true },
					Shards: []recordapi.FetchShard{{Stream: "orders", Offset: meta.Offset(i), MaxBytes: 850_000, Believed: meta.NoLeaderEpoch}},
				}))
			}
			f.Close()
			w.scanLarge(t, "orders") // This would use their buffers again.
			for i, result := range results {
				shard := result.Shards[0]
				if len(shard.Batches) != 8*batch.HeaderSize || result.Held < shard.Lent.Len() {
					t.Fatalf("cold %t: %d bytes were copied and %d are charged, want 8 headers and all lent bytes", cold, len(shard.Batches), result.Held)
				}
				whole := bytes.Join(shard.Lent.AppendParts(nil, shard.Batches), nil)
				for k, data := range fetchedBatches(fetchAnswer{RecordBatches: whole}) {
					wantFetched(t, []fetchAnswer{{RecordBatches: data}}, fmt.Sprintf("%d:%[1]d", 8*i+k))
				}
				result.Release()
			}
		})
	}
}
