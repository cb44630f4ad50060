package kafka_test

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/node/restore"
)

// produceAt sends one record with a create time to topic "t", and returns the timestamp that the response gives it.
func (c *client) produceAt(created int64) int64 {
	c.t.Helper()
	data := produceBatch(batch.NoProducer(), nil, "v", func(b *kmsg.RecordBatch) { b.FirstTimestamp, b.MaxTimestamp = created, created })
	p := do[*kmsg.ProduceResponse](c, produceTo("t", data)).Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		c.t.Fatalf("Produce: code %d, want 0", p.ErrorCode)
	}
	if p.LogAppendTime == -1 {
		return created
	}
	return p.LogAppendTime
}

// wantTimestamps checks the timestamps of topic "t", whose batches have one record each, by fetches and by look-ups.
func (c *client) wantTimestamps(want []int64) {
	c.t.Helper()
	var got []int64
	for len(got) < len(want) {
		p := c.fetch(fetchWaiting(fetchOf("t", int64(len(got)))))[0]
		if len(p.RecordBatches) == 0 {
			c.t.Fatalf("Fetch at offset %d: no records (code %d)", len(got), p.ErrorCode)
		}
		for _, data := range fetchedBatches(p) {
			var b kmsg.RecordBatch
			if err := b.ReadFrom(data); err != nil {
				c.t.Fatal(err)
			}
			got = append(got, b.MaxTimestamp)
		}
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("timestamps = %v, want %v", got, want)
	}
	for _, timestamp := range want {
		for _, at := range []int64{timestamp, timestamp + 1} {
			if i := slices.IndexFunc(want, func(t int64) bool { return t >= at }); i >= 0 {
				c.wantListed("t", at, int64(i), want[i])
			} else {
				c.wantListed("t", at, -1, -1)
			}
		}
	}
	c.wantListed("t", -3, int64(slices.Index(want, slices.Max(want))), slices.Max(want))
}

func TestTheTimestampTypeAppliesOnlyToLaterRecords(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c, _ := w.topicWith("varve.kafka.rules=true")
		future := time.Now().Add(time.Hour).UnixMilli()
		var want []int64
		for _, period := range []struct {
			kind    string
			created []int64
		}{
			{"CreateTime", []int64{2000, 1000}},
			{"LogAppendTime", []int64{future + 9, 3000}}, // No client may see these.
			{"CreateTime", []int64{4000, future}},
			{"LogAppendTime", []int64{future + 9}},
		} {
			c.alter("message.timestamp.type=" + period.kind)
			for _, created := range period.created {
				timestamp := c.produceAt(created)
				if replaced := timestamp != created; replaced != (period.kind == "LogAppendTime") {
					t.Errorf("with %s, the create time %d has become %d", period.kind, created, timestamp)
				}
				want = append(want, timestamp)
				w.Advance(time.Second)
			}
			c.wantTimestamps(want)
		}
		w.Snapshot()
		w.Kill()
		next, _ := w.Restored(w.Bucket, restore.Options{})
		restored := &world{Cluster: next, t: t, root: w.root}
		restored.Settle()
		restored.dial(next.Any()).wantTimestamps(want)
		if !adminMustStream(restored, "t").Config.KafkaRules {
			t.Error("Kafka's rules are off after the restore, want them on")
		}
	})
}
