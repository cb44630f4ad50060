package kafka_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestOnlyTheCompressedSizeOfABatchCountsAndItFailsAlone(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		w.createTopic("t", 1)
		c, large := w.dial(w.Nodes[0]), strings.Repeat("x", 2<<20)
		c.send(produceTo("t", producePlain(large)))
		c.send(produceTo("t", producePlain("a")))
		c.wantProduced(produceFailed(kafka.CodeMessageTooLarge))
		c.wantProduced(producedAt(0))
		c.produceOne(produceBatch(batch.NoProducer(), nil, large, produceGzip), producedAt(1))
	})
}

func TestABatchOf16MiBSurvivesACrashCompactionAndARestore(t *testing.T) {
	bubble(t, settings{brokers: nodetest.Sized(3, 1)}, func(t *testing.T, w *world) {
		configs := []string{"max.message.bytes=20000000", "cleanup.policy=compact", "min.compaction.lag.ms=1000"}
		adminCreate(w.dial(w.Any()), adminTopic("t", 1, configs...))
		id, large := w.Shard("default/t", 0), strings.Repeat("x", batch.MaxRaw-100)
		w.storeRecords(id, recordapi.AckQuorum, batch.Record{Key: []byte("other"), Value: []byte("first")})
		c := w.dial(w.Leader(id))
		c.produceOne(produceAs(1, 0, 0, large+strings.Repeat("x", 100)), produceFailed(kafka.CodeMessageTooLarge))
		c.produceOne(produceAs(1, 0, 0, "replaced "+large), producedAt(1))
		wantLarge := func(c *nodetest.Cluster, records int) {
			t.Helper()
			var values []string
			for r, err := range c.SDK(sdk.Options{}).Read(c.Context(), "t", sdk.FromStart()) {
				c.Must(err)
				values = append(values, string(r.Value))
			}
			if len(values) != records || values[records-1] != large {
				t.Fatalf("read %d records, want %d that end with the large one", len(values), records)
			}
		}
		w.Kill()
		w.Start()
		wantLarge(w.Cluster, 3)
		w.Snapshot()
		w.Advance(time.Minute)
		wantLarge(w.Cluster, 2)
		if got := w.dial(w.Leader(id)).fetch(fetchOf("t", 2))[0]; len(got.RecordBatches) < len(large) {
			t.Errorf("a fetch has %d bytes and code %d, want the large batch", len(got.RecordBatches), got.ErrorCode)
		}

		released := &v1.ReadRequest{Stream: "t", Format: v1.Format_FORMAT_BATCHES, Start: &v1.ReadRequest_Offset{}, AllowGaps: true}
		page, err := w.Any().Client.Streams.Read(t.Context(), released)
		w.Must(err)
		released.Start = &v1.ReadRequest_Offset{Offset: page.GetNextOffset()}
		if _, err = w.Any().Client.Streams.Read(t.Context(), released); !strings.Contains(fmt.Sprint(err), "upgrade the client") {
			t.Errorf("a released client gets %v, want the advice to upgrade", err)
		}
		w.Kill()
		restored, _ := w.Restored(w.Bucket, restore.Options{})
		wantLarge(restored, 2)
	})
}

func TestALargeBatchIsRefusedIfAFollowersLogIsTooSmall(t *testing.T) {
	for _, flag := range []string{"--wal-budget=64MiB", "--wal-file-size=9MiB"} {
		bubble(t, settings{brokers: 3}, func(_ *testing.T, w *world) {
			small := w.Nodes[2]
			small.Kill()
			small.Flags = append(small.Flags, flag)
			w.revive(small)
			c := w.dial(w.Leader(w.LedBy(w.Nodes[0], "default/t")))
			adminAlter(c, "t", "max.message.bytes=20000000")
			c.produceOne(producePlain(strings.Repeat("x", 9<<20)), produceFailed(kafka.CodeMessageTooLarge))
			c.produceOne(producePlain(strings.Repeat("x", 3<<20)), producedAt(1))
		})
	}
}
