package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// cleanTopic creates the compacted topic t with 100 keys and the values old0 to old99. It is so large that a
// few more records do not make it due for compaction.
func (w *world) cleanTopic(configs ...string) meta.ShardID {
	adminCreate(w.dial(w.Any()), adminTopic("t", 1, append(configs, "cleanup.policy=compact")...))
	id, records := w.Shard("default/t", 0), []batch.Record{{Key: []byte("large"), Value: make([]byte, 500_000)}}
	for i := range 100 {
		records = append(records, batch.Record{Key: fmt.Append(nil, i), Value: fmt.Append(nil, "old", i)})
	}
	w.storeRecords(id, recordapi.AckArchive, records...)
	w.Advance(15 * time.Minute)
	return id
}

func (w *world) wantOld(id meta.ShardID, key int, want bool) {
	w.t.Helper()
	found := false
	for r, err := range w.SDK(sdk.Options{}).Read(w.t.Context(), id.Stream.String(), sdk.FromStart()) {
		w.Must(err)
		found = found || string(r.Value) == fmt.Sprint("old", key)
	}
	if found != want {
		w.t.Fatalf("the old value of key %d is readable: %t, want %t", key, found, want)
	}
}

const eightMinutes = "max.compaction.lag.ms=480000"

func TestAnOldValueIsRemovedInTime(t *testing.T) {
	for _, tc := range []struct {
		name, configs, hibernate string
		wait                     time.Duration
		stays                    bool
	}{
		{"no limit", "", "1h", 30 * time.Minute, true},
		{"idle", "max.compaction.lag.ms=30000", "1h", 30 * time.Second, false},
		{"hibernating", eightMinutes, "20s", 8 * time.Minute, false},
		{"below the minimum", eightMinutes + " min.compaction.lag.ms=420000", "1h", 419 * time.Second, true},
		{"high minimum", eightMinutes + " min.compaction.lag.ms=420000", "1h", 8 * time.Minute, false},
		{"dirty ratio", "min.cleanable.dirty.ratio=0.0001", "1h", 11 * time.Minute, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble(t, settings{flags: []string{"--hibernate-after=" + tc.hibernate}}, func(_ *testing.T, w *world) {
				id := w.cleanTopic(strings.Fields(tc.configs)...)
				w.storeRecords(id, recordapi.AckQuorum, batch.Record{Key: []byte("0"), Value: []byte("new")}, batch.Record{Key: []byte("1")})
				deadline := time.Now().Add(tc.wait)
				if tc.name == "hibernating" {
					w.AwaitHibernation(id)
				}
				time.Sleep(time.Until(deadline))
				w.wantOld(id, 0, tc.stays)
				w.wantOld(id, 1, tc.stays)
				w.wantOld(id, 2, true)
			})
		})
	}
}

func TestMergesDoNotDelayTheRemoval(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		id := w.cleanTopic(eightMinutes, "min.compaction.lag.ms=420000")
		for key := range 30 {
			w.storeRecords(id, recordapi.AckQuorum, batch.Record{Key: fmt.Append(nil, key)})
			if time.Sleep(30 * time.Second); key >= 15 {
				w.wantOld(id, key-15, false)
			}
		}
	})
}

func TestTheRemovalNeedsNoClientAfterAChange(t *testing.T) {
	for _, change := range []string{"setting", "failover", "restart", "restore", "undelete"} {
		t.Run(change, func(t *testing.T) {
			s, configs := settings{}, []string{eightMinutes}
			switch change {
			case "setting":
				configs = []string{"min.compaction.lag.ms=0"}
			case "failover":
				s.brokers = 3
			}
			bubble(t, s, func(t *testing.T, w *world) {
				id := w.cleanTopic(configs...)
				w.storeRecords(id, recordapi.AckArchive, batch.Record{Key: []byte("0")})
				deadline := time.Now().Add(8 * time.Minute)
				switch w.Settle(); change {
				case "setting":
					adminAlter(w.dial(w.Any()), "t", eightMinutes)
				case "failover":
					w.Leader(id).Kill()
				case "restart":
					w.Nodes[0].Kill()
					w.revive(w.Nodes[0])
				case "restore":
					w = w.restoredFromBucket(w.Snapshot())
				case "undelete":
					snapshot := w.Snapshot()
					w.Delete(id)
					_, err := w.SDK(sdk.Options{}).UndeleteStream(t.Context(), &sdk.Undelete{Stream: "default/t", Snapshot: snapshot, RequestId: "r"})
					w.Must(err)
				}
				time.Sleep(time.Until(deadline))
				w.wantOld(id, 0, false)
			})
		})
	}
}

func TestTheCompactionLagsAgree(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c := w.dial(w.Any())
		create := func(s api.StreamSettings) error {
			_, err := w.Any().API.Streams.Create(t.Context(), w.root, streamapi.CreateStreamRequest{Name: "t", Settings: &s})
			return err
		}
		for want, s := range map[string]api.StreamSettings{
			"only to a compacted": {MaxCompactionLag: new(time.Minute)},
			"out of range":        {Compact: new(true), MaxCompactionLag: new(-time.Minute)},
			"shorter than":        {Compact: new(true), MaxCompactionLag: new(time.Minute), CompactionLag: new(time.Hour)},
		} {
			if err := create(s); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("error = %v, want one with %q", err, want)
			}
		}
		w.Must(create(api.StreamSettings{Compact: new(true), MaxCompactionLag: new(time.Minute)}))
		if got := *adminDescribe(c, kmsg.ConfigResourceTypeTopic, "t", "min.compaction.lag.ms").Configs[0].Value; got != "30000" {
			t.Errorf("min.compaction.lag.ms = %s, want half of the maximum", got)
		}
		conflicting := []kmsg.CreateTopicsRequestTopic{adminTopic("u", 1, eightMinutes, "min.compaction.lag.ms=480001")}
		got := []int16{
			adminAlter(c, "t", "min.compaction.lag.ms=60001"),
			adminAlter(c, "t", "cleanup.policy=delete"), // The stream may still be a table.
			do[*kmsg.CreateTopicsResponse](c, &kmsg.CreateTopicsRequest{Version: 7, Topics: conflicting}).Topics[0].ErrorCode,
		}
		if !slices.Equal(got, slices.Repeat([]int16{kafka.CodeInvalidConfig}, 3)) {
			t.Errorf("codes = %v, want INVALID_CONFIG for each", got)
		}
	})
}
