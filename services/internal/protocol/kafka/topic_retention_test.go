package kafka_test

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

func (w *world) wantStart(when string, want meta.Offset) {
	w.t.Helper()
	if got := w.dial(w.Any()).listOffset("t", -2); got.ErrorCode != 0 || got.Offset != int64(want) {
		w.t.Fatalf("%s: first offset = %d (code %d), want %d", when, got.Offset, got.ErrorCode, want)
	}
}

// archiveAt archives one record with a timestamp in an upload of its own.
func (w *world) archiveAt(id meta.ShardID, timestamp int64) {
	w.t.Helper()
	w.storeRecords(id, recordapi.AckArchive, batch.Record{Time: timestamp, Value: []byte("v")})
}

func TestKafkasRulesCountRetentionFromTimestamps(t *testing.T) {
	for name, s := range map[string]settings{"packs": {}, "segments": inSegments(settings{}), "hibernating": inSegments(hibernating())} {
		t.Run(name, func(t *testing.T) {
			bubble(t, s, func(t *testing.T, w *world) {
				c, id := w.topicWith("retention.ms=1800000")
				w.archiveAt(id, time.Now().Add(-time.Hour).UnixMilli())
				w.Advance(10 * time.Minute)
				w.wantStart("under Varve's rules", 0)
				c.alter("varve.kafka.rules=true")
				w.Advance(time.Minute)
				w.wantStart("under Kafka's rules", 1)

				w.archiveAt(id, time.Now().Add(-time.Hour).UnixMilli())
				w.Advance(4 * time.Minute)
				w.wantStart("just after the append of an expired record", 1)
				w.Advance(3 * time.Minute)
				w.wantStart("after the grace", 2)

				w.archiveAt(id, time.Now().Add(20*time.Minute).UnixMilli())
				w.Advance(45 * time.Minute)
				w.wantStart("25 minutes after a timestamp that was in the future", 2)
				w.Advance(10 * time.Minute)
				w.wantStart("35 minutes after it", 3)
			})
		})
	}
}

func TestKafkasRulesCountFromTheAppendWithoutACreateTime(t *testing.T) {
	for config, timestamp := range map[string]int64{"message.timestamp.type=CreateTime": -1, "message.timestamp.type=LogAppendTime": 1000} {
		bubble(t, settings{}, func(t *testing.T, w *world) {
			_, id := w.topicWith("retention.ms=900000", "varve.kafka.rules=true", config)
			w.archiveAt(id, timestamp)
			w.Advance(13 * time.Minute)
			w.wantStart(config+", within the retention", 0)
			w.Advance(4 * time.Minute)
			w.wantStart(config+", after the retention", 1)
		})
	}
}

// A segment of several blocks has its create times in its index.
func TestOneRecentTimestampKeepsItsSegment(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		_, id := w.topicWith("retention.ms=1200000", "varve.kafka.rules=true")
		for _, timestamp := range []int64{1000, time.Now().UnixMilli(), 1000, 1000} {
			w.storeRecords(id, recordapi.AckQuorum, batch.Record{Time: timestamp, Value: make([]byte, 900<<10)})
		}
		w.archiveAt(id, 1000)
		w.Advance(15 * time.Minute)
		w.wantStart("within the retention", 0)
		w.Advance(10 * time.Minute)
		w.wantStart("after the retention", 5)
	})
}

func TestRetentionBytesCountsOnlyTheBatches(t *testing.T) {
	const limit, perUpload, uploads = 1 << 20, 500, 16
	bubble(t, inSegments(settings{}), func(t *testing.T, w *world) {
		c, id := w.topicWith("retention.bytes=1048576")
		small := producePlain(strings.Repeat("x", 100))
		for range uploads {
			for range perUpload - 1 {
				do[*kmsg.ProduceResponse](c, produceTo("t", small))
			}
			w.Must(w.appendBatch(id, recordapi.AckArchive, producePlain(strings.Repeat("x", 100))))
		}
		w.Advance(time.Minute)
		kept := (perUpload*uploads - int(adminStart(w, "t"))) * len(small)
		if most := limit + 2*perUpload*len(small); kept < limit || kept > most {
			t.Errorf("the partition keeps %d bytes of batches, want %d to %d", kept, limit, most)
		}
	})
}

func TestKafkasRulesCompactRecordsWithoutKeys(t *testing.T) {
	for rules, want := range map[string]string{"false": "keyless new last", "true": "new last"} {
		bubble(t, settings{}, func(t *testing.T, w *world) {
			_, id := w.topicWith("varve.kafka.rules=" + rules)
			w.storeRecords(id, recordapi.AckArchive,
				batch.Record{Value: []byte("keyless")},
				batch.Record{Key: []byte("k"), Value: []byte("old")},
				batch.Record{Key: []byte("k"), Value: []byte("new")},
				batch.Record{Value: []byte("last")}, // Kafka's clients expect a record at the end.
			)
			w.setPolicy("compact")
			w.wantStoredValues(id, want)
		})
	}
}
