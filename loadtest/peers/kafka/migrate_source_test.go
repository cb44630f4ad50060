//go:build kafka && system

package kafka

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// side is one of the two clusters of a move, as a Kafka client sees it.
type side struct {
	t         testing.TB
	bootstrap string
	*kadm.Client
}

func sideAt(t testing.TB, bootstrap string) *side {
	s := &side{t: t, bootstrap: bootstrap}
	s.Client = kadm.NewClient(s.client(kgo.MetadataMinAge(100 * time.Millisecond)))
	return s
}

func (s *side) client(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(s.bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	check(s.t, err)
	s.t.Cleanup(cl.Close)
	return cl
}

// create creates a topic with configs of the form NAME=VALUE.
func (s *side) create(topic string, partitions int32, configs ...string) {
	values := map[string]*string{}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		values[name] = &value
	}
	_, err := s.CreateTopic(bounded(s.t), partitions, 1, values, topic)
	check(s.t, err)
}

func (s *side) produce(cl *kgo.Client, records ...*kgo.Record) {
	check(s.t, cl.ProduceSync(bounded(s.t), records...).FirstErr())
}

// numbered returns records with a number of different keys.
func numbered(topic string, n, keys int) (records []*kgo.Record) {
	for i := range n {
		records = append(records, &kgo.Record{
			Topic: topic, Key: fmt.Append(nil, "key-", i*7%keys), Value: fmt.Append(nil, strings.Repeat("value ", 20), i),
			Headers: []kgo.RecordHeader{{Key: "null"}, {Key: "number", Value: fmt.Append(nil, i)}},
		})
	}
	return records
}

// fillHistory creates topics of every kind.
func (s *side) fillHistory() {
	plain := s.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(3_000_000))
	s.create("empty", 2)

	s.create("trimmed", 1)
	s.produce(plain, numbered("trimmed", 500, 500)...)
	var start kadm.Offsets
	start.AddOffset("trimmed", 0, 123, -1)
	trimmed, err := s.DeleteRecords(bounded(s.t), start)
	check(s.t, err)
	check(s.t, trimmed.Error())

	s.create("old", 1, "retention.ms=-1")
	for i, r := range numbered("old", 20, 20) {
		r.Timestamp = time.Date(2015, 1, 1+i*13%20, 0, 0, 0, 0, time.UTC)
		s.produce(plain, r)
	}

	s.create("large", 1, "max.message.bytes=3000000")
	large := &kgo.Record{Topic: "large", Value: make([]byte, 2_000_000)}
	_, _ = rand.Read(large.Value) // It never fails.
	s.produce(plain, large)

	s.create("codecs", 1)
	s.create("stamped", 1, "message.timestamp.type=LogAppendTime")
	s.create("compacted", 1, "cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01")
	for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		cl := s.client(kgo.ProducerBatchCompression(codec))
		s.produce(cl, slices.Concat(numbered("codecs", 100, 100), numbered("stamped", 30, 30))...)
		updates := numbered("compacted", 60, 60)
		for i := range updates {
			if i%4 != 0 {
				updates[i].Key = fmt.Append(nil, rand.Text())
			}
		}
		updates[8].Value = nil
		s.produce(cl, updates...)
	}
	s.fillTransactions()
	s.awaitCompaction(plain)
}

// fillTransactions interleaves transactions that commit and abort. The topic ends with a marker.
func (s *side) fillTransactions() {
	s.create("transactions", 1)
	producers := []*kgo.Client{s.client(kgo.TransactionalID("first")), s.client(kgo.TransactionalID("second"))}
	for round := range 4 {
		for _, cl := range producers {
			check(s.t, cl.BeginTransaction())
			s.produce(cl, numbered("transactions", 10, 10)...)
		}
		for i, cl := range producers {
			check(s.t, cl.EndTransaction(bounded(s.t), kgo.TransactionEndTry((round+i)%2 == 0)))
		}
	}
}

// awaitCompaction waits until the cleaner has left gaps, and then keeps both sides from compacting, so that they can be compared.
func (s *side) awaitCompaction(cl *kgo.Client) {
	eventually(s.t, func() error {
		s.produce(cl, &kgo.Record{Topic: "compacted", Key: []byte(rand.Text()), Value: []byte("it closes a segment")})
		all := s.dump("compacted")["compacted/0"]
		return equal("records that compaction has removed", all.End-int64(len(all.Records)), 4*15)
	})
	altered, err := s.AlterTopicConfigs(bounded(s.t), []kadm.AlterConfig{{Name: "min.compaction.lag.ms", Value: new("86400000")}}, "compacted")
	check(s.t, err)
	check(s.t, altered[0].Err)
}

// load writes to all partitions of a topic until stop is called.
func (s *side) load(topic string, partitions int32) (stop func()) {
	cl := s.client(kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	ctx, cancel := context.WithCancel(s.t.Context())
	var producer sync.WaitGroup
	producer.Go(func() {
		for n := int32(0); ctx.Err() == nil; n++ {
			records := numbered(topic, 20, 20)
			for _, r := range records {
				r.Partition = n % partitions
			}
			if err := cl.ProduceSync(s.t.Context(), records...).FirstErr(); err != nil && ctx.Err() == nil {
				s.t.Errorf("producing to %s: %v", topic, err)
				return
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
	s.t.Cleanup(producer.Wait)
	return func() {
		cancel()
		producer.Wait()
	}
}

// dumped is a partition as a consumer of committed records sees it.
type dumped struct {
	Start, End int64
	Records    []dumpedRecord
}

type dumpedRecord struct {
	Offset, Time int64
	Key, Value   []byte
	Headers      []kgo.RecordHeader
}

// dump reads whole topics, and returns them by "topic/partition".
func (s *side) dump(topics ...string) map[string]dumped {
	starts, err := s.ListStartOffsets(bounded(s.t), topics...)
	check(s.t, err)
	ends, err := s.ListEndOffsets(bounded(s.t), topics...)
	check(s.t, err)
	check(s.t, starts.Error())
	check(s.t, ends.Error())
	cl := s.client()
	defer cl.Close()
	described, err := kadm.NewClient(cl).Metadata(bounded(s.t), topics...)
	check(s.t, err)
	all := map[string]dumped{}
	for _, topic := range described.Topics {
		for _, p := range topic.Partitions {
			d := dumped{Start: starts[p.Topic][p.Partition].Offset, End: ends[p.Topic][p.Partition].Offset}
			for next := d.Start; next < d.End; {
				var records []*kgo.Record
				records, next = s.fetch(cl.Broker(int(p.Leader)), topic, p.Partition, next)
				for _, r := range records {
					d.Records = append(d.Records, dumpedRecord{r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers})
				}
			}
			all[fmt.Sprint(p.Topic, "/", p.Partition)] = d
		}
	}
	return all
}

// fetch returns the next offset too, which a consumer does not show after a gap at the end.
func (s *side) fetch(broker *kgo.Broker, topic kadm.TopicDetail, partition int32, offset int64) (records []*kgo.Record, next int64) {
	asked := kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = partition, offset, 1<<20
	request := kmsg.NewPtrFetchRequest()
	request.ReplicaID, request.IsolationLevel, request.MaxWaitMillis, request.MinBytes = -1, 1, 1000, 1
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	eventually(s.t, func() error {
		response, err := request.RequestWith(bounded(s.t), broker)
		if err != nil {
			return err
		}
		options := kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted()}
		var parsed kgo.FetchPartition
		parsed, next = kgo.ProcessFetchPartition(options, &response.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		if records = parsed.Records; parsed.Err == nil && next == offset {
			return fmt.Errorf("a fetch from %s stays at offset %d", topic.Topic, offset)
		}
		return parsed.Err
	})
	return records, next
}

// requireSame compares two dumps.
func requireSame(t *testing.T, when string, got, want map[string]dumped) {
	t.Helper()
	records := 0
	check(t, equal("partitions "+when, len(got), len(want)))
	for name, w := range want {
		g := got[name]
		check(t, equal("start, end and records of "+name+" "+when, []int64{g.Start, g.End, int64(len(g.Records))}, []int64{w.Start, w.End, int64(len(w.Records))}))
		for i := range w.Records {
			check(t, equal("a record of "+name+" "+when, g.Records[i], w.Records[i]))
		}
		records += len(w.Records)
	}
	t.Logf("%s, %d records in %d partitions are equal", when, records, len(want))
}
