package storage_test

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

const backlogStream, backlogShards, backlogRecords, backlogValue = "default/backlog", 3, 3000, 1000

// backlog is a stream whose shards are interleaved in the log. Each value begins with its index in its batch.
type backlog struct {
	*nodetest.Cluster
	perBatch int
	stored   int
	got      [backlogShards]int // The records that the current reader has received.
}

func newBacklog(c *nodetest.Cluster, perBatch int) *backlog {
	b, ids := &backlog{Cluster: c, perBatch: perBatch}, c.Create(backlogStream, backlogShards)
	records := make([]batch.Record, perBatch)
	for i := range records {
		records[i].Value = fmt.Appendf(nil, "%-*d", backlogValue, i)
	}
	data, batches := nodetest.Encode(c.T, batch.None, records...), backlogRecords/perBatch
	b.stored = len(data) * batches * backlogShards
	c.Delay(0, time.Millisecond) // The batches that arrive during a sync share extents.
	for left := batches; left > 0; {
		var appends sync.WaitGroup
		for range min(left, 1+200/perBatch) {
			left--
			for _, id := range ids {
				appends.Go(func() { c.AppendBatch(id, data) })
			}
		}
		appends.Wait()
	}
	c.Delay(0, 0)
	return b
}

func (b *backlog) receive(shard uint32, value []byte) {
	if want := strconv.Itoa(b.got[shard]%b.perBatch) + " "; len(value) != backlogValue || !bytes.HasPrefix(value, []byte(want)) {
		b.T.Fatalf("record %d of shard %d is %.8q with %d bytes, want %q with %d", b.got[shard], shard, value, len(value), want, backlogValue)
	}
	b.got[shard]++
}

func (b *backlog) receiveBatch(shard uint32, data []byte) {
	for r, err := range new(batch.Codec).Records(data) {
		b.Must(err)
		b.receive(shard, r.Value)
	}
}

func (b *backlog) receivePage(shard uint32, page *varvev1.ReadResponse) {
	for _, r := range page.GetRecords() {
		b.receive(shard, r.GetValue())
	}
	for _, stored := range page.GetBatches() {
		b.receiveBatch(shard, stored.GetData())
	}
}

// unfinished yields each shard until all of its records are received.
func (b *backlog) unfinished(yield func(uint32) bool) {
	for shard := range uint32(backlogShards) {
		for b.got[shard] < backlogRecords {
			if !yield(shard) {
				return
			}
		}
	}
}

func (b *backlog) readKafka(maxBytes int32) {
	conn := b.Any().DialKafka()
	for range b.unfinished {
		topic := kmsg.FetchRequestTopic{Topic: "backlog"}
		for shard, next := range b.got {
			topic.Partitions = append(topic.Partitions, kmsg.FetchRequestTopicPartition{
				Partition: int32(shard), FetchOffset: int64(next), PartitionMaxBytes: 1 << 20, CurrentLeaderEpoch: -1,
			})
		}
		response, err := conn.Do(&kmsg.FetchRequest{Version: 11, MinBytes: 1, MaxBytes: maxBytes, SessionEpoch: -1, Topics: []kmsg.FetchRequestTopic{topic}})
		b.Must(err)
		for _, p := range response.(*kmsg.FetchResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 {
				b.T.Fatalf("partition %d has error code %d, want none", p.Partition, p.ErrorCode)
			}
			for rest := p.RecordBatches; len(rest) > 0; {
				size := 12 + binary.BigEndian.Uint32(rest[8:])
				b.receiveBatch(uint32(p.Partition), rest[:size])
				rest = rest[size:]
			}
		}
	}
}

func (b *backlog) request(shard uint32, format varvev1.Format) *varvev1.ReadRequest {
	return &varvev1.ReadRequest{Stream: backlogStream, Shard: shard, Format: format, Start: &varvev1.ReadRequest_Offset{Offset: uint64(b.got[shard])}}
}

func (b *backlog) readSession(format varvev1.Format) {
	for shard := range b.unfinished {
		session, err := b.Any().Client.Streams.ReadSession(b.Context(), &varvev1.ReadSessionRequest{Read: b.request(shard, format)})
		b.Must(err)
		for session.Receive() {
			b.receivePage(shard, session.Msg().GetPage())
		}
		b.Must(session.Err())
		b.Must(session.Close())
	}
}

func (b *backlog) readPages(format varvev1.Format, maxRecords *uint64) {
	for shard := range b.unfinished {
		r := b.request(shard, format)
		r.MaxRecords = maxRecords
		page, err := b.Any().Client.Streams.Read(b.Context(), r)
		b.Must(err)
		b.receivePage(shard, page)
	}
}

func (b *backlog) readWhole() {
	r := &varvev1.FetchRequest{Stream: backlogStream}
	for range b.unfinished {
		response, err := b.Any().Client.Whole.Fetch(b.Context(), r)
		b.Must(err)
		for _, page := range response.GetPages() {
			b.receivePage(page.GetShard(), page)
		}
		r.Start = &varvev1.FetchRequest_Cursor{Cursor: response.GetCursor()}
	}
}

func backlogPath(shard uint32, offset string) string {
	return fmt.Sprintf("/v1/stream/%s?shard=%d&offset=%s", backlogStream, shard, offset)
}

func (b *backlog) readHTTP() {
	var offset string
	for shard := range b.unfinished {
		if b.got[shard] == 0 {
			offset = "-1"
		}
		response, body, err := b.Any().Client.Do(b.Context(), http.MethodGet, backlogPath(shard, offset), nil, nil)
		b.Must(err)
		for ; len(body) > 0; body = body[backlogValue:] {
			b.receive(shard, body[:min(len(body), backlogValue)])
		}
		offset = response.Header.Get("Stream-Next-Offset")
	}
}

func (b *backlog) readSSE() {
	client := b.Any().Client
	for shard := range uint32(backlogShards) {
		response, err := client.HTTP1.Get(client.URL + backlogPath(shard, "-1") + "&live=sse")
		b.Must(err)
		lines := bufio.NewScanner(response.Body)
		lines.Buffer(nil, 4<<20)
		for upToDate := false; !upToDate && lines.Scan(); {
			upToDate = bytes.Contains(lines.Bytes(), []byte(`"upToDate":true`))
		}
		b.Must(response.Body.Close())
	}
}

func (b *backlog) readQueue() {
	queue := b.Any().SDK().Queue(backlogStream, "workers")
	for left := backlogShards * backlogRecords; left > 0; {
		jobs, err := queue.Receive(b.Context(), 500, time.Second)
		b.Must(err)
		b.Must(queue.Ack(b.Context(), jobs...))
		left -= len(jobs)
	}
}

// countLogReads counts the bytes that brokers read from their log files.
func countLogReads(read *atomic.Int64) func(*nodetest.Node, *node.Options) {
	return func(_ *nodetest.Node, o *node.Options) {
		disk := vfstest.NewFault(o.FS)
		disk.Hook(nil, func(op vfstest.Op, _ error) {
			if op.Kind == vfstest.OpRead && strings.HasSuffix(op.Path, ".log") {
				read.Add(int64(op.Len))
			}
		})
		o.FS = disk
	}
}

func TestEveryProtocolReadsEachByteOfTheLogOnce(t *testing.T) {
	const records, batches = varvev1.Format_FORMAT_RECORDS, varvev1.Format_FORMAT_BATCHES
	for _, test := range []struct {
		perBatch int
		archived bool // The log has dropped the entries, but its files still have them.
	}{{15, false}, {15, true}, {1000, false}, {1000, true}} {
		var read atomic.Int64
		nodetest.Run(t, nodetest.Options{Tune: countLogReads(&read)}, func(t *testing.T, c *nodetest.Cluster) {
			b := newBacklog(c, test.perBatch)
			if test.archived {
				c.Snapshot()
			}
			c.Settle()
			for name, readAll := range map[string]func(){
				"Kafka":                 func() { b.readKafka(50 << 20) },
				"Kafka, small response": func() { b.readKafka(3 << 19) },
				"session of batches":    func() { b.readSession(batches) },
				"session of records":    func() { b.readSession(records) },
				"Read of batches":       func() { b.readPages(batches, nil) },
				"Read of 100 records":   func() { b.readPages(records, new(uint64(100))) },
				"Fetch":                 b.readWhole,
				"HTTP":                  b.readHTTP,
				"SSE":                   b.readSSE,
				"queue":                 b.readQueue,
			} {
				clear(b.got[:])
				read.Store(0)
				readAll()
				ratio := float64(read.Load()) / float64(b.stored)
				if ratio < 1 || ratio > 1.1 {
					t.Errorf("%+v, %s: %.2f bytes were read from the log for each byte of a batch, want 1 to 1.1", test, name, ratio)
				}
			}
		})
	}
}

// A queue decodes at most four times the size of a page, so it leaves a part of each page of these batches.
func TestAQueueReadsCompressedBatchesOnce(t *testing.T) {
	var read atomic.Int64
	nodetest.Run(t, nodetest.Options{Tune: countLogReads(&read)}, func(t *testing.T, c *nodetest.Cluster) {
		records := make([]batch.Record, 1000)
		for i := range records {
			records[i].Value = fmt.Appendf(nil, "%-*s", backlogValue, rand.Text())
		}
		id, data, batches := c.Create(backlogStream, 1)[0], nodetest.Encode(t, batch.Zstd, records...), backlogShards*backlogRecords/len(records)
		for range batches {
			c.AppendBatch(id, data)
		}
		read.Store(0)
		(&backlog{Cluster: c}).readQueue()
		if ratio := float64(read.Load()) / float64(batches*len(data)); ratio > 1.1 {
			t.Errorf("%.2f bytes were read from the log for each byte of a batch, want at most 1.1", ratio)
		}
	})
}
