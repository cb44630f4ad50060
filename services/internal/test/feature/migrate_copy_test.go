package feature_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cli/migrate"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
	"github.com/varve-io/varve/services/internal/test/kafkasim"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// fillVariously creates topics of every kind, and returns their names.
func (m *move) fillVariously() []string {
	k := m.kafka
	k.CreateTopic("empty", 2)
	k.CreateTopic("trimmed", 3)
	k.CreateTopic("codecs", 1)
	k.CreateTopic("transactions", 1)
	k.CreateTopic("compacted", 1, "cleanup.policy", "compact", "min.compaction.lag.ms", "9999999999999")
	k.CreateTopic("times", 1)
	for partition := range 3 {
		m.produce("trimmed", partition, 10)
	}
	k.Trim("trimmed", 0, 13) // This is inside a batch.
	k.Trim("trimmed", 1, 30)
	for codec := batch.None; codec <= batch.Zstd; codec++ {
		k.Produce("codecs", 0, kafkasim.Batch{Records: m.records(20), Codec: codec})
		k.Produce("times", 0, kafkasim.Batch{Records: m.records(5), Codec: codec, AppendTime: 1234567})
		updates := m.records(12)
		for i := 0; i < len(updates); i += 5 {
			updates[i].Key = []byte("again")
		}
		updates[3].Value = nil
		k.Produce("compacted", 0, kafkasim.Batch{Records: updates, Codec: codec})
		for producer := int64(1); producer <= 2; producer++ {
			k.Produce("transactions", 0, kafkasim.Batch{Records: m.records(15), Codec: codec, Transaction: producer})
		}
		m.produce("transactions", 0, 1)
		k.EndTransaction("transactions", 1, codec%2 == 0)
		k.EndTransaction("transactions", 2, codec%2 == 1)
	}
	k.Compact("compacted")
	k.Produce("times", 0, kafkasim.Batch{Records: []batch.Record{{Time: -1}, {Key: []byte{}, Value: []byte{}, Time: 5}, {Time: math.MaxInt64 / 2_000_000}}})
	k.Commit("billing", "trimmed", source.Position{Partition: 0, Offset: 2, Metadata: "before the start"})
	k.Commit("billing", "trimmed", source.Position{Partition: 2, Offset: 17})
	k.Commit("Order Service", "empty", source.Position{Partition: 1, Offset: 5, Metadata: "beyond the end"})
	return []string{"empty", "trimmed", "codecs", "transactions", "compacted", "times"}
}

func TestEveryRecordKeepsItsOffset(t *testing.T) {
	runMove(t, nodetest.Options{Brokers: 3}, func(t *testing.T, m *move) {
		topics := m.fillVariously()
		m.copy()
		m.requireSoundBucket()
		m.produce("codecs", 0, 2)
		m.promote("*")
		for _, topic := range topics {
			m.requireEqual(topic)
		}
		for topic, s := range m.status(true) {
			want := 0
			for partition := range m.kafka.Partitions(topic) {
				want += len(m.kafka.Records(topic, partition))
			}
			if s.State != migrate.Promoted || s.Problem != "" || *s.Compared != (migrate.Comparison{Equal: uint64(want)}) {
				t.Errorf("deep status of %s = %+v, %+v, want it promoted with %d equal records", topic, s, s.Compared, want)
			}
		}
		for _, topic := range topics {
			_, end := m.kafka.Offsets(topic, 0)
			appended, err := m.client.Append(t.Context(), topic, []sdk.Record{{Key: []byte("k"), Value: []byte("new")}}, sdk.AppendOptions{Shard: new(uint32)})
			if m.Must(err); int64(appended.Offset) != end {
				t.Errorf("the first append to %s got offset %d, want %d", topic, appended.Offset, end)
			}
		}
		m.Snapshot()
		m.requireSoundBucket()
	})
}

func TestWhatTheCopyLeftOverIsDeleted(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("orders", 1)
		m.produce("orders", 0, 60)
		var commands sync.WaitGroup
		for range 3 {
			commands.Go(func() { _, _, _ = m.mover().Round(t.Context(), true) })
		}
		commands.Wait()
		if got := m.copy()["orders"]; got.Records != 180 {
			t.Fatalf("three commands have stored %d records, want each of the 180 once", got.Records)
		}
		written := len(m.Keys("streams/"))
		m.promote("orders")
		m.Within(time.Hour, "only two manifests are left", func() bool { return len(m.Keys("manifests/")) <= 2 })
		m.Within(time.Hour, "the segments that lost a race are gone", func() bool { return len(m.Keys("streams/")) < written })
		m.requireEqual("orders")
		m.requireSoundBucket()
	})
}

func TestASmallRestWaitsAtTheSource(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("orders", 1, "retention.ms", fmt.Sprint((80 * time.Minute).Milliseconds()))
		m.produce("orders", 0, 1)
		mover := m.mover()
		behind := func() int64 {
			topics, _, err := mover.Round(t.Context(), false)
			m.Must(err)
			return topics[0].Behind
		}
		behind()
		m.produce("orders", 0, 1)
		if got := behind(); got != 3 {
			t.Errorf("behind after a small batch = %d, want 3", got)
		}
		time.Sleep(10 * time.Minute)
		if got := behind(); got != 0 {
			t.Errorf("behind after an eighth of the retention = %d, want 0", got)
		}
		m.produce("orders", 0, 30)
		if got := behind(); got == 0 || got > 30 {
			t.Errorf("behind after 90 records = %d, want only a rest", got)
		}
	})
}

func TestNewTopicsPartitionsAndConfigsAreFollowed(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("orders", 1, "cleanup.policy", "compact")
		m.kafka.CreateTopic("other", 1)
		mover := m.mover("orders*")
		m.copyWith(mover)
		m.kafka.CreateTopic("orders-eu", 1)
		m.kafka.AddPartitions("orders", 2)
		m.produce("orders", 2, 2)
		m.produce("orders-eu", 0, 2)
		if got := m.copyWith(mover); len(got) != 2 || got["orders"].Records != 6 || got["orders-eu"].Records != 6 {
			t.Fatalf("status = %+v, want 6 records in each of the two topics", got)
		}
		m.kafka.Configure("orders", "cleanup.policy", "delete", "retention.ms", "7200000")
		m.promote("orders*")
		m.requireEqual("orders")
		stream, err := m.client.GetStream(t.Context(), "orders")
		m.Must(err)
		if s := stream.GetEffective(); s.GetCompact() || s.GetRetentionAge().AsDuration() != 2*time.Hour {
			t.Errorf("settings = %v, want the last ones of the topic", s)
		}
	})
}

func TestRecordsKeepTheirAge(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("orders", 1, "retention.ms", fmt.Sprint((10 * time.Hour).Milliseconds()))
		began := time.Now()
		for _, age := range []time.Duration{9 * time.Hour, 8 * time.Hour, time.Hour} {
			records := m.records(25) // They fill a segment.
			for i := range records {
				records[i].Time = began.Add(-age).UnixMilli()
			}
			m.kafka.Produce("orders", 0, kafkasim.Batch{Records: records})
		}
		m.copy()
		time.Sleep(3 * time.Hour)
		if got := m.status(false)["orders"]; got.Records != 75 {
			t.Fatalf("the copy has %d records before its promotion, want all 75", got.Records)
		}
		m.promote("orders")
		shard := sdk.Shard{Stream: "orders"}
		at, err := m.client.Seek(t.Context(), shard, sdk.FromTime(began.Add(-2*time.Hour)))
		if m.Must(err); at.Offset != 50 {
			t.Errorf("a read by time begins at offset %d, want 50", at.Offset)
		}
		m.Within(time.Hour, "retention removes the two old batches", func() bool {
			tail, err := m.client.CheckTail(t.Context(), shard)
			return err == nil && tail.Start == 50
		})
	})
}

func TestTroubleStopsOnlyItsTopic(t *testing.T) {
	for name, c := range map[string]struct {
		trouble func(m *move)
		want    string
	}{
		"truncated": {func(m *move) { m.kafka.Elect("bad", 0, 6) }, "truncated to offset 6"},
		"truncated and grown again": {func(m *move) {
			m.kafka.Elect("bad", 0, 6)
			m.produce("bad", 0, 9)
		}, "truncated to offset 6"},
		"created again": {func(m *move) {
			m.kafka.CreateTopic("bad", 1)
			m.produce("bad", 0, 9)
		}, "created again"},
		"a record is too large": {func(m *move) {
			m.kafka.Produce("bad", 0, kafkasim.Batch{Records: []batch.Record{{Value: make([]byte, batch.MaxRaw)}}, Codec: batch.Zstd})
		}, "the record at offset 12: it does not fit"},
	} {
		t.Run(name, func(t *testing.T) {
			runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
				for _, topic := range []string{"good", "bad"} {
					m.kafka.CreateTopic(topic, 1)
					m.produce(topic, 0, 4)
				}
				m.copy()
				c.trouble(m)
				m.produce("good", 0, 1)
				if got := m.copy(); got["bad"].State != migrate.Stopped || got["good"].Records != 15 {
					t.Fatalf("status = %+v, want only the bad topic stopped", got)
				}
				requireText(t, "the problem", m.status(false)["bad"].Problem, c.want)
				requireText(t, "the cluster's problems", m.Health().GetProblems(), c.want)
				requireText(t, "the promotion's error", m.tryPromote("bad"), c.want)
				m.promote("good")

				m.kafka.Trim("bad", 0, 13)
				_, err := m.client.DeleteStream(t.Context(), "bad", 0) // That is the advice.
				m.Must(err)
				m.copy()
				m.promote("bad")
				m.requireEqual("bad")
				m.AwaitHealthy()
			})
		})
	}
}

func TestABatchThatIsTooLargeWhenDecompressedIsSplit(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("zeros", 1)
		large := batch.Record{Value: bytes.Repeat([]byte{'z'}, 6<<20), Time: 1}
		m.kafka.Produce("zeros", 0, kafkasim.Batch{Records: []batch.Record{large, large, large}, Codec: batch.Zstd})
		m.copy()
		m.promote("zeros")
		if got := m.status(true)["zeros"]; got.Problem != "" || got.Compared.Equal != 3 {
			t.Errorf("deep status = %+v, %+v, want 3 equal records", got, got.Compared)
		}
	})
}

func TestTheSourceDeletesWhatWasNotCopied(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("orders", 1)
		m.produce("orders", 0, 4)
		m.copy()
		for _, start := range []int64{20, 48} { // The second leaves no record.
			m.produce("orders", 0, 6)
			m.kafka.Trim("orders", 0, start)
			m.copy()
		}
		if got := m.status(false)["orders"]; got.Overtaken != 8+18 || !m.warned("deleted offsets 12 to 19") {
			t.Errorf("status = %+v with the warnings %q, want 26 offsets reported", got, m.warnings)
		}
		m.produce("orders", 0, 1)
		m.promote("orders")
		m.requireEqual("orders")
		m.requireSoundBucket()
	})
}

func TestADeletedKeyDoesNotReturn(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("users", 1, "cleanup.policy", "compact", "delete.retention.ms", "60000")
		put := func(key string, value []byte) {
			m.kafka.Produce("users", 0, kafkasim.Batch{Records: []batch.Record{{Key: []byte(key), Value: value, Time: 1}}})
		}
		put("ada", []byte("secret"))
		m.copy()
		put("ada", nil)
		put("bob", []byte("public"))
		m.kafka.Compact("users")
		time.Sleep(2 * time.Minute)
		m.kafka.Compact("users")
		m.copy()
		m.promote("users")
		m.requireEqual("users")
		if !m.warned("copied again") {
			t.Errorf("warnings = %q, want one that the topic is copied again", m.warnings)
		}
	})
}

func TestAnIdleCompactedTopicIsNotCopiedAgain(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("users", 1, "cleanup.policy", "compact", "delete.retention.ms", "60000")
		m.produce("users", 0, 1)
		for mover, began := m.mover(), time.Now(); time.Since(began) < 3*time.Minute; time.Sleep(5 * time.Second) {
			m.copyWith(mover)
		}
		twice := m.records(1)
		m.kafka.Produce("users", 0, kafkasim.Batch{Records: append(twice, twice...)})
		m.kafka.Compact("users")
		if got := m.copy()["users"]; got.Records != 4 || len(m.warnings) > 0 {
			t.Errorf("status = %+v with the warnings %q, want 4 records and no warning", got, m.warnings)
		}
	})
}

func TestAFailingFetchIsReportedAndRepeated(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("orders", 1)
		m.produce("orders", 0, 4)
		mover := m.mover()
		m.kafka.BeforeFetch = func(string, int32) error { return errors.New("connection reset") }
		requireText(t, "the problem", m.copyWith(mover)["orders"].Problem, "partition 0: connection reset")
		m.kafka.BeforeFetch = nil
		if got := m.copyWith(mover)["orders"]; got.Problem != "" || got.Records != 12 {
			t.Errorf("status = %+v, want 12 records and no problem", got)
		}
	})
}

func TestCheckRefusesBeforeAnythingIsWritten(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		for topic, partitions := range map[string]int{"fine": 1, "unused": 1, "used": 1, "wide": 257, "secret": 1} {
			m.kafka.CreateTopic(topic, partitions, "flush.ms", "1")
		}
		m.kafka.BeforeFetch = func(topic string, _ int32) error {
			if topic == "secret" {
				return kerr.TopicAuthorizationFailed
			}
			return nil
		}
		m.Create("default/unused", 4)
		m.Append(m.Create("default/used", 1)[0], "record")
		_, err := m.client.SetQuota(t.Context(), "default", &sdk.Quota{Streams: new(uint64(3))})
		m.Must(err)
		report, err := m.mover().Check(t.Context())
		m.Must(err)
		want := map[string]string{"used": "has been used", "wide": "at most 256", "secret": "needs the operation Read"}
		for _, topic := range report.Topics {
			if requireText(t, "the refusal of "+topic.Topic, topic.Refusal, want[topic.Topic]); want[topic.Topic] == "" && topic.Refusal != "" {
				t.Errorf("topic %s is refused: %s", topic.Topic, topic.Refusal)
			}
		}
		requireText(t, "the refusals", report.Refusals, "has 2 of its 3")
		requireText(t, "the differences", report.Topics[0].Differences, "flush.ms")
		if _, err := m.client.GetStream(t.Context(), "fine"); !errors.Is(err, sdk.ErrNotFound) {
			t.Errorf("looking up a checked topic: error %v, want it not to exist", err)
		}
		_, err = m.mover("typo").Check(t.Context())
		requireText(t, "the error for a pattern without a topic", err, `matches "typo"`)

		got := m.copy("unused", "used")
		requireText(t, "the problem of the used stream", got["used"].Problem, "has been used")
		if m.Holds(m.Shard("default/used", 0), "record"); got["unused"].State != migrate.Copying {
			t.Errorf("status of the unused stream = %+v, want it replaced by a copy", got["unused"])
		}
	})
}

func TestARangeWithoutRecordsDoesNotExpireEarly(t *testing.T) {
	runMove(t, nodetest.Options{}, func(t *testing.T, m *move) {
		m.kafka.CreateTopic("orders", 1, "retention.ms", "86400000")
		m.kafka.Produce("orders", 0, kafkasim.Batch{Records: m.records(3), Transaction: 1})
		m.kafka.EndTransaction("orders", 1, false)
		m.copy()
		m.produce("orders", 0, 1)
		m.promote("orders")
		time.Sleep(time.Hour)
		m.requireEqual("orders") // A later start would reset a consumer whose position is in the gap.
	})
}
