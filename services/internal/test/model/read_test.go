package model

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// staleReads is how long a broker may serve a deleted stream to a reader that names no incarnation.
const staleReads = 5 * time.Second

const logAppendTime, control = 1 << 3, 1 << 5

// record is what a reader gets. A null value is empty.
type record struct {
	Offset     uint64
	Key, Value string
}

func recordOf(x *v1.Record) record {
	return record{x.GetOffset(), string(x.GetKey()), string(x.GetValue())}
}

func recordsOf(page *v1.ReadResponse) (all []record) {
	for _, x := range page.GetRecords() {
		all = append(all, recordOf(x))
	}
	return all
}

// read returns all records of a shard.
func (r *run) read(s *stream, number uint32, via protocol) []record {
	if via == viaConnect && !r.realTime && r.oneIn(4) {
		return r.readInZone(s, number, oneOf(r, "a", "b", "c"), sdk.FromStart())
	}
	if via == viaConnect {
		return r.readPages(s, number)
	}
	time.Sleep(time.Until(r.deletedAt[s.name].Add(staleReads)))
	if via == viaKafka {
		return r.fetch(s, number)
	}
	return r.download(s, number)
}

func (r *run) readPages(s *stream, number uint32) []record {
	return recordsOf(&v1.ReadResponse{Records: r.readWhole(s, number)})
}

// readWhole returns a shard's records with their headers and times.
func (r *run) readWhole(s *stream, number uint32) (all []*v1.Record) {
	request := &v1.ReadRequest{
		Stream: s.name, Incarnation: &s.incarnation, Shard: number, Start: &v1.ReadRequest_FromStart{FromStart: true},
		AllowGaps: true, Clamp: true,
	}
	for {
		page := call[v1.ReadResponse](r, request)
		all = append(all, page.GetRecords()...)
		if page.GetNextOffset() == request.GetOffset() || page.Tail != nil && page.GetNextOffset() == page.GetTail() {
			return all
		}
		request.Start = &v1.ReadRequest_Offset{Offset: page.GetNextOffset()}
	}
}

// readInZone reads from the replica in a zone if that works, and otherwise from the leader.
func (r *run) readInZone(s *stream, number uint32, zone string, options ...sdk.ReadOption) (all []record) {
	client := r.dialSDK(zone)
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for x, err := range client.Read(ctx, s.name, append(options, sdk.InShard(number), sdk.InIncarnation(s.incarnation))...) {
		must(err)
		all = append(all, record{x.Offset, string(x.Key), string(x.Value)})
	}
	return all
}

func (r *run) download(s *stream, number uint32) (all []record) {
	for offset := "-1"; ; {
		path := fmt.Sprintf("%s?shard=%d&format=records&offset=%s", s.name, number, offset)
		response, body := r.web(http.MethodGet, path, nil, "", http.StatusOK)
		var page []record
		must(json.Unmarshal(body, &page))
		all = append(all, page...)
		next := response.Header.Get("Stream-Next-Offset")
		if response.Header.Get("Stream-Up-To-Date") == "true" || response.Header.Get("Stream-Closed") == "true" || next == offset {
			if closed := response.Header.Get("Stream-Closed") == "true"; closed != s.closed && !r.realTime {
				fail("the last page of %s says closed: %t, want %t", s.name, closed, s.closed)
			}
			return all
		}
		offset = next
	}
}

// fetch reads from the earliest to the latest offset that Kafka's protocol lists.
func (r *run) fetch(s *stream, number uint32) []record {
	return r.fetchRange(s, number, r.listOffset(s, number, -2), r.listOffset(s, number, -1))
}

func (r *run) fetchRange(s *stream, number uint32, next, end int64) (all []record) {
	limit := oneOf[int32](r, 1<<20, 1<<20, 500)
	for began := time.Now(); next < end; {
		if time.Since(began) > patience {
			fail("a fetch from shard %d of %s stays at offset %d of %d", number, s.name, next, end)
		}
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.Partition, partition.FetchOffset, partition.PartitionMaxBytes = int32(number), next, limit
		response, _ := ask(r, &kmsg.FetchRequest{
			Version: 11, IsolationLevel: 1, ReplicaID: -1, SessionEpoch: -1, MinBytes: 1, MaxBytes: 1 << 20, MaxWaitMillis: 20000,
			Topics: []kmsg.FetchRequestTopic{{Topic: s.topic(), Partitions: []kmsg.FetchRequestTopicPartition{partition}}},
		}, func(a *kmsg.FetchResponse) int16 { return a.Topics[0].Partitions[0].ErrorCode })
		for data := response.Topics[0].Partitions[0].RecordBatches; len(data) > 0; {
			size := 12 + binary.BigEndian.Uint32(data[8:])
			var header kmsg.RecordBatch
			must(header.ReadFrom(data[:size]))
			if header.Attributes&logAppendTime != 0 { // The SDK reads only create times. A write has one for all its records.
				header.Attributes, header.MaxTimestamp = header.Attributes&^logAppendTime, header.FirstTimestamp
				copy(data, header.AppendTo(nil))
			}
			// A batch that only crosses a gap has no record from the requested offset on.
			if header.FirstOffset+int64(header.NumRecords) > next && header.Attributes&control == 0 {
				for x, err := range new(batch.Codec).Records(data[:size]) {
					must(err)
					if x.Offset >= next {
						all = append(all, record{uint64(x.Offset), string(x.Key), string(x.Value)})
					}
				}
			}
			data, next = data[size:], header.FirstOffset+int64(header.LastOffsetDelta)+1
		}
	}
	return all
}

func (r *run) fetchOffset(s *stream, group string, number uint32, stable bool) kmsg.OffsetFetchResponseTopicPartition {
	r.findCoordinator(group)
	response, _ := ask(r, &kmsg.OffsetFetchRequest{
		Version: 7, Group: group, RequireStable: stable, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: s.topic(), Partitions: []int32{int32(number)}}},
	}, func(a *kmsg.OffsetFetchResponse) int16 {
		if a.ErrorCode != 0 {
			return a.ErrorCode
		}
		return a.Topics[0].Partitions[0].ErrorCode
	}, kafka.CodeUnstableOffsetCommit)
	return response.Topics[0].Partitions[0]
}

func (r *run) listOffset(s *stream, number uint32, timestamp int64) int64 {
	response, _ := ask(r, &kmsg.ListOffsetsRequest{Version: 3, IsolationLevel: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic: s.topic(), Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: int32(number), Timestamp: timestamp}},
	}}}, func(a *kmsg.ListOffsetsResponse) int16 { return a.Topics[0].Partitions[0].ErrorCode })
	return response.Topics[0].Partitions[0].Offset
}
