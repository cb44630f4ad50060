package kafka_test

import (
	"hash/crc32"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLogAppendTimeReplacesCreateTimes(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		adminCreate(c, adminTopic("t", 1, "message.timestamp.type=LogAppendTime"))
		var times []int64
		for range 3 {
			times = append(times, do[*kmsg.ProduceResponse](c, produceTo("t", producePlain("a b c"))).Topics[0].Partitions[0].LogAppendTime)
			w.Advance(time.Second)
		}
		for range 2 {
			batches := fetchedBatches(c.fetch(fetchOf("t", 0))[0])
			for i, at := range times {
				var b kmsg.RecordBatch
				w.Must(b.ReadFrom(batches[i]))
				if b.Attributes != 8 || b.MaxTimestamp != at || uint32(b.CRC) != crc32.Checksum(batches[i][21:], crc32.MakeTable(crc32.Castagnoli)) {
					t.Errorf("batch %d = %+v, want a valid one with the append time %d", i, b, at)
				}
				c.wantListed("t", at-1, int64(3*i), at)
			}
			c.wantListed("t", -3, 6, times[2])
			c.wantListed("t", times[2]+1, -1, -1)
			w.Snapshot() // It archives the records.
		}
	})
}
