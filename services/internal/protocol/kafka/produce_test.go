package kafka_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// produceBatch encodes a batch with kmsg, so that it can have any header. Record i is i ms later
// than the first. change, unless nil, edits the batch before it is sealed.
func produceBatch(p batch.Producer, key []byte, values string, change func(*kmsg.RecordBatch)) []byte {
	b := kmsg.RecordBatch{Magic: 2, FirstTimestamp: 1000, ProducerID: p.ID, ProducerEpoch: p.Epoch, FirstSequence: p.Sequence}
	for i, value := range strings.Fields(values) {
		r := kmsg.Record{TimestampDelta: int32(i), OffsetDelta: int32(i), Key: key, Value: []byte(value)}
		body := r.AppendTo(nil)[1:]
		b.Records = append(binary.AppendVarint(b.Records, int64(len(body))), body...)
		b.NumRecords, b.LastOffsetDelta, b.MaxTimestamp = int32(i+1), int32(i), b.FirstTimestamp+int64(i)
	}
	if change != nil {
		change(&b)
	}
	b.Length = int32(batch.HeaderSize - 12 + len(b.Records))
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[17:], crc32.Checksum(out[21:], crc32.MakeTable(crc32.Castagnoli)))
	return out
}

func producePlain(values string) []byte { return produceBatch(batch.NoProducer(), nil, values, nil) }

func produceAs(id int64, epoch int16, sequence int32, values string) []byte {
	return produceBatch(batch.Producer{ID: id, Epoch: epoch, Sequence: sequence}, []byte("key"), values, nil)
}

func produceDamaged(b []byte) []byte {
	b[len(b)-2] ^= 1
	return b
}

func produceGzip(b *kmsg.RecordBatch) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(b.Records) // A buffer does not fail.
	_ = w.Close()
	b.Attributes, b.Records = int16(batch.Gzip), packed.Bytes()
}

// produceBadLZ4 puts the records into an LZ4 frame whose header checksum wrongly covers the magic
// number. Kafka clients wrote such frames only in message format v0 (KIP-57).
func produceBadLZ4(b *kmsg.RecordBatch) {
	head := binary.LittleEndian.AppendUint32([]byte{0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x1a}, 1<<31|uint32(len(b.Records)))
	b.Attributes, b.Records = int16(batch.LZ4), slices.Concat(head, b.Records, make([]byte, 4))
}

// produceTo returns a request with acks=all that has one batch for each of the first partitions.
func produceTo(topic string, batches ...[]byte) *kmsg.ProduceRequest {
	r := &kmsg.ProduceRequest{Version: 12, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{{Topic: topic}}}
	for i, b := range batches {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: b})
	}
	return r
}

func produceAcks(acks int16, r *kmsg.ProduceRequest) *kmsg.ProduceRequest {
	r.Acks = acks
	return r
}

// produceOutcome is what a response says of one partition.
type produceOutcome struct {
	code   int16
	offset int64
}

func producedAt(offset int64) produceOutcome { return produceOutcome{offset: offset} }

func produceFailed(code int16) produceOutcome { return produceOutcome{code, -1} }

// wantProduced receives the next response, and checks its partitions.
func (c *client) wantProduced(want ...produceOutcome) {
	c.t.Helper()
	var got []produceOutcome
	var messages []string
	for _, topic := range receive[*kmsg.ProduceResponse](c).Topics {
		for _, p := range topic.Partitions {
			if got = append(got, produceOutcome{p.ErrorCode, p.BaseOffset}); p.ErrorMessage != nil {
				messages = append(messages, *p.ErrorMessage)
			}
		}
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("codes and offsets = %v %q, want %v", got, messages, want)
	}
}

// produceOne sends a batch to the first partition of topic "t", and checks the response.
func (c *client) produceOne(b []byte, want produceOutcome) {
	c.t.Helper()
	c.send(produceTo("t", b))
	c.wantProduced(want)
}

func (w *world) wantStoredValues(id meta.ShardID, want string) {
	w.t.Helper()
	if got := strings.Join(w.Read(id, 0), " "); got != want {
		w.t.Errorf("shard %d holds %q, want %q", id.Shard, got, want)
	}
}

// producedBatches validates all batches of a shard, and returns their headers.
func (w *world) producedBatches(id meta.ShardID) (all []batch.Info) {
	w.t.Helper()
	r := recordapi.ReadRequest{ShardRef: api.ShardRef{Stream: api.StreamRef{Name: id.Stream.String()}, Shard: id.Shard}, Batches: true, AllowGaps: true}
	for r.Start.Origin = recordapi.FromOffset; ; {
		page, err := w.Leader(id).API.Records.Read(w.t.Context(), w.root, r)
		if err != nil {
			w.t.Fatal(err)
		}
		if len(page.Batches) == 0 {
			return all
		}
		for _, b := range page.Batches {
			info, err := new(batch.Codec).Validate(b.Data, 0)
			if err != nil {
				w.t.Errorf("the batch at offset %d is invalid: %v", b.Base, err)
			}
			all = append(all, info)
		}
		r.Start.Offset = page.Next
	}
}

// produceTopic creates topic "t" with one partition.
func (w *world) produceTopic(settings api.StreamSettings) meta.ShardID {
	w.t.Helper()
	st, err := w.Any().API.Streams.Create(w.t.Context(), w.root, streamapi.CreateStreamRequest{Name: "t", Shards: 1, Settings: &settings})
	if err != nil {
		w.t.Fatal(err)
	}
	return st.Shard(0)
}

// produceWithoutFollowers makes the first node lead a shard, and delays all that it sends to the others.
func (w *world) produceWithoutFollowers(id meta.ShardID) (release func()) {
	w.Append(id, "first")
	w.Lead(w.Nodes[0], id)
	synctest.Wait()
	toB, toC := w.Cut(w.Nodes[0], w.Nodes[1]), w.Cut(w.Nodes[0], w.Nodes[2])
	return func() {
		toB()
		toC()
	}
}

func TestProduceStoresInEveryVersion(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		st, c := w.createTopic("t", 2), w.dial(w.Nodes[0])
		for version := range int16(13) {
			r := produceTo("t", producePlain("a b"), produceBatch(batch.NoProducer(), nil, "c", produceGzip))
			r.Version = version
			if c.send(r); version < 3 {
				c.wantProduced(produceFailed(kafka.CodeUnsupportedVersion), produceFailed(kafka.CodeUnsupportedVersion))
			} else {
				c.wantProduced(producedAt(2*int64(version-3)), producedAt(int64(version-3)))
			}
		}
		w.wantStoredValues(st.Shard(1), "c c c c c c c c c c")
		if _, err := w.Nodes[0].Broker.Trim(t.Context(), st.Shard(0), 7); err != nil {
			t.Fatal(err)
		}
		if p := do[*kmsg.ProduceResponse](c, produceTo("t", producePlain("d"))).Topics[0].Partitions[0]; p.LogStartOffset != 7 || p.LogAppendTime != -1 {
			t.Errorf("log start offset and append time = %d and %d, want 7 and -1", p.LogStartOffset, p.LogAppendTime)
		}
		c.send(&kmsg.ProduceRequest{Version: 12, Acks: 1})
		c.wantProduced()
	})
}

func TestProduceRetryGetsItsFirstOffset(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{}), w.dial(w.Nodes[0])
		c.produceOne(produceAs(1, 0, 0, "a b"), producedAt(0))
		c.produceOne(produceAs(1, 0, 2, "c"), producedAt(2))
		c.produceOne(produceAs(1, 0, 0, "a b"), producedAt(0))
		later := func(b *kmsg.RecordBatch) { b.FirstTimestamp, b.MaxTimestamp = 5000, 5000 }
		c.produceOne(produceBatch(batch.Producer{ID: 1, Sequence: 2}, []byte("key"), "c", later), producedAt(2))
		c.produceOne(produceAs(1, 0, 2, "c d"), produceFailed(kafka.CodeOutOfOrderSequenceNumber))
		c.produceOne(produceAs(1, 0, 4, "e"), produceFailed(kafka.CodeOutOfOrderSequenceNumber))
		w.wantStoredValues(id, "a b c")
	})
}

func TestProduceRefusalsHaveTheirCodeAndNoOffset(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{}), w.dial(w.Nodes[0])
		attributes := func(bits int16) []byte {
			return produceBatch(batch.Producer{ID: 1}, nil, "a", func(b *kmsg.RecordBatch) { b.Attributes = bits })
		}
		for _, row := range []struct {
			name    string
			records []byte
			change  func(*kmsg.ProduceRequest)
			want    int16
		}{
			{"a missing topic", producePlain("a"), func(r *kmsg.ProduceRequest) { r.Topics[0].Topic = "missing" }, kafka.CodeUnknownTopicOrPartition},
			{"a bad name", producePlain("a"), func(r *kmsg.ProduceRequest) { r.Topics[0].Topic = "a/b" }, kafka.CodeInvalidTopic},
			{"partition 1", producePlain("a"), func(r *kmsg.ProduceRequest) { r.Topics[0].Partitions[0].Partition = 1 }, kafka.CodeUnknownTopicOrPartition},
			{"partition -1", producePlain("a"), func(r *kmsg.ProduceRequest) { r.Topics[0].Partitions[0].Partition = -1 }, kafka.CodeUnknownTopicOrPartition},
			{"acks=2", producePlain("a"), func(r *kmsg.ProduceRequest) { r.Acks = 2 }, kafka.CodeInvalidRequiredAcks},
			{"a transactional id", producePlain("a"), func(r *kmsg.ProduceRequest) { r.TransactionID = new("x") }, kafka.CodeInvalidRecord},
			{"zstd in version 6", attributes(4), func(r *kmsg.ProduceRequest) { r.Version = 6 }, kafka.CodeUnsupportedCompressionType},
			{"a transactional batch", attributes(0x10), nil, kafka.CodeTransactionalIDAuthorizationFailed},
			{"a control batch", attributes(0x20), nil, kafka.CodeInvalidRecord},
			{"an unknown codec", attributes(7), nil, kafka.CodeUnsupportedCompressionType},
			{"records that are not gzip", attributes(1), nil, kafka.CodeInvalidRecord},
			{"a flipped bit", produceDamaged(producePlain("a")), nil, kafka.CodeCorruptMessage},
			{"a wrong LZ4 checksum", produceBatch(batch.NoProducer(), nil, "a", produceBadLZ4), nil, kafka.CodeCorruptMessage},
			{"no batch", nil, nil, kafka.CodeInvalidRecord},
			{"an empty batch", producePlain(""), nil, kafka.CodeInvalidRecord},
			{"two batches", append(producePlain("a"), producePlain("b")...), nil, kafka.CodeInvalidRecord},
		} {
			r := produceTo("t", row.records)
			if row.change != nil {
				row.change(r)
			}
			p := do[*kmsg.ProduceResponse](c, r).Topics[0].Partitions[0]
			if p.ErrorCode != row.want || p.BaseOffset != -1 || r.Version >= 8 && p.ErrorMessage == nil {
				t.Errorf("%s: got %+v, want code %d, offset -1 and a message", row.name, p, row.want)
			}
		}
		c.produceOne(producePlain("b"), producedAt(0))
		w.wantStoredValues(id, "b")
	})
}

func TestProduceReportsAWriteInFlightAsATimeout(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id := w.produceTopic(api.StreamSettings{})
		release, c := w.produceWithoutFollowers(id), w.dial(w.Nodes[0])
		hurried := produceTo("t", produceAs(1, 0, 0, "a"))
		hurried.TimeoutMillis = 50
		c.send(hurried)
		c.wantProduced(produceFailed(kafka.CodeRequestTimedOut))

		c.send(produceTo("t", produceAs(1, 0, 1, "b")))
		if c.answered() {
			t.Fatal("a batch was answered without a quorum")
		}
		w.Lead(w.Nodes[1], id)
		release()
		c.wantProduced(produceFailed(kafka.CodeRequestTimedOut))
		w.Settle()
		c.produceOne(produceAs(1, 0, 0, "a"), produceFailed(kafka.CodeNotLeaderOrFollower))

		c = w.dial(w.Nodes[1])
		c.produceOne(produceAs(1, 0, 0, "a"), producedAt(1))
		c.produceOne(produceAs(1, 0, 1, "b"), producedAt(2))
		w.wantStoredValues(id, "first a b")
	})
}

func TestProduceWaitsForAQuorumUnlessAcksIsOneWithoutAProducer(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id := w.produceTopic(api.StreamSettings{})
		release, c, other := w.produceWithoutFollowers(id), w.dial(w.Nodes[0]), w.dial(w.Nodes[0])
		c.send(produceAcks(1, produceTo("t", producePlain("a"))))
		c.wantProduced(producedAt(1))
		c.send(produceAcks(1, produceTo("t", produceAs(1, 0, 0, "b"))))
		c.send(produceTo("t", producePlain("c")))
		synctest.Wait()
		other.send(produceTo("t", producePlain("d")))
		if c.answered() || other.answered() {
			t.Error("a batch was answered without a quorum")
		}
		release()
		c.wantProduced(producedAt(2))
		c.wantProduced(producedAt(3)) // It did not wait for the response before it.
		other.wantProduced(producedAt(4))
	})
}

// The leader answers, and reuses the memory of requests, before the followers have the batches.
func TestProduceKeepsABatchIntactUntilItIsReplicated(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id := w.produceTopic(api.StreamSettings{})
		release, c := w.produceWithoutFollowers(id), w.dial(w.Nodes[0])
		want := "first"
		for i, letter := range "abcdefgh" {
			value := strings.Repeat(string(letter), 300)
			want += " " + value
			c.send(produceAcks(1, produceTo("t", producePlain(value))))
			c.wantProduced(producedAt(int64(i + 1)))
			synctest.Wait()
		}
		release()
		c.produceOne(producePlain("last"), producedAt(9))
		w.Lead(w.Nodes[1], id)
		w.wantStoredValues(id, want+" last")
	})
}

func TestProduceWithAcksZeroIsSilentAndClosesOnFailure(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{}), w.dial(w.Nodes[0])
		c.send(produceAcks(0, produceTo("t", producePlain("a"))))
		c.produceOne(producePlain("b"), producedAt(1))
		c.send(produceAcks(0, produceTo("t", produceDamaged(producePlain("c")))))
		c.wantClosed()
		w.wantStoredValues(id, "a b")
	})
}

func TestProduceAcceptsAForgottenProducerAndANewEpoch(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id := w.produceTopic(api.StreamSettings{ProducersMax: new(uint64(2))})
		w.Append(id, "first")
		c := w.dial(w.Leader(id))
		for producer := range int64(4) {
			c.produceOne(produceAs(producer, 0, 0, "a"), producedAt(producer+1))
		}
		c.produceOne(produceAs(2, 0, 0, "a"), producedAt(3))
		c.produceOne(produceAs(0, 0, 1, "b"), producedAt(5))
		c.produceOne(produceAs(0, 1, 0, "c"), producedAt(6))
		c.produceOne(produceAs(0, 0, 2, "d"), produceFailed(kafka.CodeInvalidProducerEpoch))

		// Connect evicts no producer, and lets none begin in mid-sequence.
		for sequence, want := range map[int32]api.Class{0: api.ClassExhausted, 5: api.ClassUnknownProducer} {
			_, err := w.Leader(id).API.Records.Append(t.Context(), w.root, recordapi.AppendRequest{
				Stream: api.StreamRef{Name: "t"}, Batch: produceAs(9, 0, sequence, "e"),
			})
			if err == nil || api.Classify(err).Class != want {
				t.Errorf("an append of a new producer at sequence %d: got %v, want class %d", sequence, err, want)
			}
		}
		w.wantStoredValues(id, "first a a a a b c")
	})
}

func TestProduceNeverAcknowledgesAnUnstoredBatch(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{}), w.dial(w.Nodes[0])
		c.produceOne(produceAs(1, 0, 1, "b"), producedAt(0))
		c.produceOne(produceAs(1, 0, 0, "a"), produceFailed(kafka.CodeOutOfOrderSequenceNumber))
		w.wantStoredValues(id, "b")
	})
}

func TestProduceSequenceWrapsToZero(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{}), w.dial(w.Nodes[0])
		for range 2 {
			c.produceOne(produceAs(1, 0, math.MaxInt32-1, "a b"), producedAt(0))
			c.produceOne(produceAs(1, 0, 0, "c"), producedAt(2))
			c.produceOne(produceAs(2, 0, math.MaxInt32, "d e"), producedAt(3))
			c.produceOne(produceAs(2, 0, 1, "f"), producedAt(5))
		}
		w.wantStoredValues(id, "a b c d e f")
	})
}

func TestProduceCorrectsOddHeadersAndIgnoresTheClientsClock(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{}), w.dial(w.Nodes[0])
		noLatest := func(b *kmsg.RecordBatch) { b.MaxTimestamp = -1 }
		firstDelta := func(b *kmsg.RecordBatch) {
			b.Records[2], b.MaxTimestamp = 2*7, 1007
			produceGzip(b)
		}
		farFuture := func(b *kmsg.RecordBatch) { b.FirstTimestamp = 1 << 50 }
		c.produceOne(produceBatch(batch.Producer{ID: 1}, nil, "a b", noLatest), producedAt(0))
		c.produceOne(produceBatch(batch.Producer{ID: -1}, nil, "c d", firstDelta), producedAt(2))
		c.produceOne(produceBatch(batch.Producer{ID: -1}, nil, "e", farFuture), producedAt(4))
		c.produceOne(produceBatch(batch.Producer{ID: 1}, nil, "a b", noLatest), producedAt(0))
		w.wantStoredValues(id, "a b c d e")

		var latest []int64
		for _, info := range w.producedBatches(id) {
			latest = append(latest, info.MaxTime)
		}
		if want := []int64{1001, 1007, 1 << 50}; !slices.Equal(latest, want) {
			t.Errorf("the latest times of the stored batches are %v, want %v", latest, want)
		}
	})
}

func TestProduceRetryWindowSurvivesFailoverCompactionAndHibernation(t *testing.T) {
	bubble(t, settings{brokers: 3, flags: []string{"--hibernate-after=5m"}}, func(t *testing.T, w *world) {
		id := w.produceTopic(api.StreamSettings{Compact: new(true), CompactionLag: new(time.Minute), ProducersMax: new(uint64(2))})
		lead := func() *client {
			if err := w.appendBatch(id, recordapi.AckQuorum, produceAs(3, 0, 0, "other")); err != nil {
				t.Fatal(err)
			}
			return w.dial(w.Leader(id))
		}
		sendAll := func() {
			t.Helper()
			c := lead()
			for i := range int32(recordapi.MaxInFlight) {
				c.send(produceTo("t", produceAs(1, 0, 100+i, fmt.Sprint(i))))
			}
			for i := range int64(recordapi.MaxInFlight) {
				c.wantProduced(producedAt(1 + i))
			}
		}
		sendAll()
		old := w.Leader(id)
		old.Kill()
		sendAll()
		w.revive(old)
		w.Within(25*time.Minute, "the shard hibernates", func() bool { return w.Hibernates(id) })
		sendAll()
		if stored := w.producedBatches(id); len(stored) != 1 || stored[0].BaseOffset != recordapi.MaxInFlight {
			t.Errorf("the shard holds %+v, want only the last batch", stored)
		}
	})
}

func TestProduceEnforcesTheLimitsOfTheTopic(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{Compact: new(true), MaxRecordBytes: new(uint64(1 << 19))}), w.dial(w.Nodes[0])
		keyed := func(values string, change func(*kmsg.RecordBatch)) []byte {
			return produceBatch(batch.NoProducer(), []byte("key"), values, change)
		}
		half := strings.Repeat("x", 1<<19)
		c.produceOne(keyed(half+" "+half, nil), produceFailed(kafka.CodeMessageTooLarge))
		c.produceOne(keyed(half+"x", produceGzip), produceFailed(kafka.CodeMessageTooLarge))
		c.produceOne(producePlain("a"), produceFailed(kafka.CodeInvalidRecord))
		c.produceOne(keyed("b", nil), producedAt(0))
		w.wantStoredValues(id, "b")
		c.produceOne(keyed(half+" "+half, produceGzip), producedAt(1)) // The limit applies to the compressed size.

		small := producePlain(strings.Repeat("x", 2000))
		adminCreate(c, adminTopic("small", 2, fmt.Sprint("max.message.bytes=", len(small))))
		c.send(produceTo("small", small, producePlain(strings.Repeat("x", 2001))))
		c.wantProduced(producedAt(0), produceFailed(kafka.CodeMessageTooLarge))
	})
}

func TestProducePipelineKeepsTheOrderOfEachPartition(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		st, c := w.createTopic("t", 2), w.dial(w.Nodes[0])
		var values []string
		for i := range 20 {
			first, second := fmt.Sprint(2*i), fmt.Sprint(2*i+1)
			values = append(values, first, second)
			r := produceTo("t", produceBatch(batch.NoProducer(), nil, first, produceGzip), producePlain("x"), producePlain(second))
			r.Topics[0].Partitions[2].Partition = 0
			c.send(r)
		}
		for i := range int64(20) {
			c.wantProduced(producedAt(2*i), producedAt(i), producedAt(2*i+1))
		}
		w.wantStoredValues(st.Shard(0), strings.Join(values, " "))
	})
}

func TestProduceRefusesTheBatchesBehindARefusedOne(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		st, c := w.createTopic("t", 2), w.dial(w.Nodes[0])
		c.send(produceTo("t", producePlain("a"), producePlain("x")))
		c.wantProduced(producedAt(0), producedAt(0))
		c.send(produceTo("t", produceDamaged(producePlain("b")), producePlain("y")))
		c.send(produceTo("t", producePlain("c"), producePlain("z")))
		c.wantProduced(produceFailed(kafka.CodeCorruptMessage), producedAt(1))
		c.send(produceTo("t", producePlain("b")))
		c.wantProduced(produceFailed(kafka.CodeNotLeaderOrFollower), producedAt(2))
		c.wantProduced(producedAt(1))
		c.produceOne(producePlain("c"), producedAt(2))

		// The shard does not know this producer, and the client learns of the refusal too late.
		c.produceOne(produceDamaged(produceAs(1, 0, 7, "d")), produceFailed(kafka.CodeCorruptMessage))
		c.produceOne(produceAs(1, 0, 8, "e"), produceFailed(kafka.CodeOutOfOrderSequenceNumber))
		c.produceOne(produceAs(1, 0, 7, "d"), producedAt(3))
		c.produceOne(produceAs(1, 0, 8, "e"), producedAt(4))
		w.wantStoredValues(st.Shard(0), "a b c d e")
	})
}

// When the first batch is refused, the second is waiting for the shard and the third is not read yet.
func TestProduceRefusesAWaitingBatchBehindARefusedOne(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id, leader := w.produceTopic(api.StreamSettings{}), w.Nodes[0]
		release, c := w.produceWithoutFollowers(id), w.dial(leader)
		var fencing sync.WaitGroup
		fence := func(token string) {
			fencing.Go(func() {
				if _, err := leader.Broker.Fence(t.Context(), id, token, token != ""); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		fence("other")
		c.send(produceTo("t", producePlain("a")))
		synctest.Wait()
		fence("")
		term, err := leader.Broker.Term(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		resume := term.Hold()
		c.send(produceTo("t", producePlain("b")))
		synctest.Wait()
		release()
		fencing.Wait()
		time.AfterFunc(time.Second, resume)
		c.send(produceTo("t", producePlain("c")))
		c.wantProduced(produceFailed(kafka.CodePolicyViolation))
		c.wantProduced(produceFailed(kafka.CodeNotLeaderOrFollower))
		c.wantProduced(produceFailed(kafka.CodeNotLeaderOrFollower))
		c.produceOne(producePlain("a"), producedAt(1))
	})
}

// A request can hold many small batches that each expand to 16 MiB. Only its timeout bounds that work.
func TestProduceDecompressesNothingAfterItsTimeout(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		st, c := w.createTopic("t", 2), w.dial(w.Nodes[0])
		term, err := w.Nodes[0].Broker.Term(t.Context(), st.Shard(0))
		if err != nil {
			t.Fatal(err)
		}
		resume := term.Hold()
		r := produceTo("t", producePlain("a"), producePlain("b"), produceBatch(batch.NoProducer(), nil, "late", produceGzip))
		r.TimeoutMillis, r.Topics[0].Partitions[1].Partition, r.Topics[0].Partitions[2].Partition = 1000, 0, 1
		w.Append(st.Shard(1), "first")
		if p := do[*kmsg.ProduceResponse](c, r).Topics[0].Partitions[2]; p.ErrorCode != kafka.CodeRequestTimedOut {
			t.Errorf("the last batch got code %d, want REQUEST_TIMED_OUT", p.ErrorCode)
		}
		resume()
		w.Append(st.Shard(1), "last")
		w.wantStoredValues(st.Shard(1), "first last")
	})
}

// The client has sent its first batches at once, and the broker reads each only after the one before it has timed out.
func TestProduceKeepsTheOrderOfANewProducerThroughALongWait(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{}), w.dial(w.Nodes[0])
		term, err := w.Nodes[0].Broker.Term(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		resume := term.Hold()
		c.produceOne(produceAs(1, 0, 0, "a"), produceFailed(kafka.CodeNotLeaderOrFollower))
		c.produceOne(produceAs(1, 0, 1, "b"), produceFailed(kafka.CodeNotLeaderOrFollower))
		resume()
		c.produceOne(produceAs(1, 0, 2, "c"), produceFailed(kafka.CodeNotLeaderOrFollower))
		for i, value := range []string{"a", "b", "c"} {
			c.produceOne(produceAs(1, 0, int32(i), value), producedAt(int64(i)))
		}
		w.wantStoredValues(id, "a b c")
	})
}

// OUT_OF_ORDER_SEQUENCE_NUMBER would make librdkafka send its batches again in a new epoch.
func TestProduceReportsNoGapWhileARetryIsDue(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{}), w.dial(w.Nodes[0])
		failOnce := func(sequence int32) {
			term, err := w.Nodes[0].Broker.Term(t.Context(), id)
			if err != nil {
				t.Fatal(err)
			}
			defer term.Hold()()
			c.produceOne(produceAs(1, 0, sequence, "refused"), produceFailed(kafka.CodeNotLeaderOrFollower))
		}
		c.produceOne(produceAs(1, 0, 0, "a"), producedAt(0))
		failOnce(1)
		c.produceOne(produceAs(1, 0, 0, "a"), producedAt(0))
		c.produceOne(produceAs(1, 0, 2, "c"), produceFailed(kafka.CodeNotLeaderOrFollower))
		c.produceOne(produceAs(1, 0, 1, "b"), producedAt(1))
		c.produceOne(produceAs(1, 0, 3, "d"), produceFailed(kafka.CodeOutOfOrderSequenceNumber))

		failOnce(2) // The client gives this batch up.
		time.Sleep(time.Minute)
		c.produceOne(produceAs(1, 0, 3, "d"), produceFailed(kafka.CodeOutOfOrderSequenceNumber))
		w.wantStoredValues(id, "a b")
	})
}

func TestProduceRetriesAndEvictionsSurviveARestore(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		id, c := w.produceTopic(api.StreamSettings{ProducersMax: new(uint64(2))}), w.dial(w.Nodes[0])
		for producer := range int64(3) {
			c.produceOne(produceAs(producer, 0, 5, "a"), producedAt(producer))
		}
		snapshot := w.snapshotForRestore()
		c.produceOne(produceAs(2, 0, 6, "lost"), producedAt(3))
		w = w.restoredFromBucket(snapshot)
		c = w.dial(w.Nodes[0])
		c.produceOne(produceAs(1, 0, 5, "a"), producedAt(1))
		c.produceOne(produceAs(2, 0, 6, "b"), producedAt(3))
		c.produceOne(produceAs(0, 0, 9, "c"), producedAt(4))
		w.wantStoredValues(id, "a a a b c")
	})
}

func TestProduceReachesARecreatedTopicWithoutItsProducers(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		old, c := w.produceTopic(api.StreamSettings{}), w.dial(w.Nodes[0])
		c.produceOne(produceAs(1, 0, 0, "a b"), producedAt(0))
		w.Delete(old)
		c.produceOne(produceAs(1, 0, 2, "c"), produceFailed(kafka.CodeUnknownTopicOrPartition))
		id := w.produceTopic(api.StreamSettings{})
		c.produceOne(produceAs(1, 0, 2, "c"), producedAt(0))
		w.wantStoredValues(id, "c")
	})
}

func TestProduceNeedsTheRightToAppend(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		w.createTopic("t", 1)
		w.createTopic("other", 1)
		c := w.dial(w.Nodes[0])
		c.login(w.token("append:default/t"))
		r := produceTo("other", producePlain("a"))
		r.Topics = append(r.Topics, produceTo("missing", producePlain("b")).Topics[0], produceTo("t", producePlain("c")).Topics[0])
		c.send(r)
		denied := produceFailed(kafka.CodeTopicAuthorizationFailed)
		c.wantProduced(denied, denied, producedAt(0))
	})
}

func TestProduceOverItsRateIsSlowedAndOverItsSpaceRefused(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.createTopic("t", 2)
		r := adminapi.SetQuotaRequest{Namespace: meta.DefaultNamespace}
		r.Limits[quota.BytesIn], r.Limits[quota.StoredBytes] = new(uint64(100<<10)), new(uint64(1<<20))
		if _, err := w.Nodes[0].API.Quotas.Set(t.Context(), w.root, r); err != nil {
			t.Fatal(err)
		}
		w.Settle()
		c, large := w.dial(w.Nodes[0]), strings.Repeat("x", 400<<10)
		got := do[*kmsg.ProduceResponse](c, produceTo("t", producePlain(large), producePlain(large)))
		if p := got.Topics[0].Partitions; p[0].ErrorCode != 0 || p[1].ErrorCode != 0 || got.ThrottleMillis == 0 {
			t.Errorf("got %+v, want both batches stored and a throttle time", got)
		}
		c.produceOne(producePlain(large), produceFailed(kafka.CodePolicyViolation))
	})
}

func TestInitProducerIDGivesNewIDs(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		c, seen := w.dial(w.Nodes[0]), map[int64]bool{}
		for version := range int16(5) {
			r := &kmsg.InitProducerIDRequest{Version: version, ProducerID: -1, ProducerEpoch: -1}
			got := do[*kmsg.InitProducerIDResponse](c, r)
			if got.ErrorCode != 0 || got.ProducerID < 0 || got.ProducerEpoch != 0 || seen[got.ProducerID] {
				t.Errorf("version %d: got %+v, want a new id in epoch 0", version, got)
			}
			seen[got.ProducerID], r.TransactionalID = true, new("x")
			if got := do[*kmsg.InitProducerIDResponse](c, r); got.ErrorCode != kafka.CodeInvalidTransactionTimeout || got.ProducerID != -1 {
				t.Errorf("version %d without a timeout: got %+v, want code 50 and no id", version, got)
			}
		}
		for _, r := range []*kmsg.InitProducerIDRequest{{Version: 4, ProducerID: 5, ProducerEpoch: -1}, {Version: 4, TransactionalID: new("")}} {
			if got := do[*kmsg.InitProducerIDResponse](c, r); got.ErrorCode != kafka.CodeInvalidRequest {
				t.Errorf("%+v: got code %d, want INVALID_REQUEST", r, got.ErrorCode)
			}
		}
	})
}
