//go:build kafka && system

package kafka

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/sdk"
)

// codecs lists the compression codecs in the order of their numbers in a batch header.
var codecs = []string{"none", "gzip", "snappy", "lz4", "zstd"}

// padding is in every record, because some clients compress only a batch that gets smaller.
var padding = strings.Repeat("x", 300)

// A record is what all clients must agree on. A nil Key or Value is null.
type record struct {
	Partition int32    `json:"partition"`
	Offset    int64    `json:"offset"`
	Time      int64    `json:"time"` // The create time in Unix milliseconds.
	Key       *string  `json:"key"`
	Value     *string  `json:"value"`
	Headers   []header `json:"headers"`
}

// A header is a name and a value.
type header [2]string

func textOf(b []byte) *string {
	if b == nil {
		return nil
	}
	return new(string(b))
}

func bytesOf(s *string) []byte {
	if s == nil {
		return nil
	}
	return []byte(*s)
}

// byPartition orders records by partition, and keeps their order within each.
func byPartition(records []record) []record {
	return slices.SortedStableFunc(slices.Values(records), func(a, b record) int { return cmp.Compare(a.Partition, b.Partition) })
}

func inPartitions(records []record, partitions []int32) []record {
	return slices.DeleteFunc(slices.Clone(records), func(r record) bool { return !slices.Contains(partitions, r.Partition) })
}

// A topic is the expected content of a topic.
type topic struct {
	name    string
	ends    []int64 // The next offset of each partition.
	records []record
	start   int64 // The earliest create time. It is an hour before any append time.
}

func newTopic(name string, partitions int) *topic {
	return &topic{name: name, ends: make([]int64, partitions), start: time.Now().Add(-time.Hour).UnixMilli()}
}

// next adds four records to each partition and returns them. They include null and empty keys
// and values, and their times are out of order. In all partitions but 0, the first is not the earliest.
func (m *topic) next(label string) []record {
	before := len(m.records)
	for p := range m.ends {
		key, value := fmt.Sprintf("key-%s-%d", label, p), fmt.Sprintf("größe %s %d", label, p)
		base := m.start + 1000*m.ends[p]
		for _, r := range []record{
			{Key: &key, Value: &value, Time: base + 20*int64(p)},
			{Key: nil, Value: &value, Time: base},
			{Key: &key, Value: nil, Time: base + 90},
			{Key: new(""), Value: new(""), Time: base + 50},
		} {
			r.Partition, r.Offset, r.Headers = int32(p), m.ends[p], []header{{"label", label}, {"padding", padding}}
			m.records = append(m.records, r)
			m.ends[p]++
		}
	}
	return slices.Clone(m.records[before:])
}

// produce sends the next records with a client, and checks the offsets that it reports.
func (m *topic) produce(t *testing.T, d driver, codec string) []record {
	t.Helper()
	records := m.next(codec)
	var want []int64
	for _, r := range records {
		want = append(want, r.Offset)
	}
	got := d.do(t, request{Op: "produce", Topic: m.name, Codec: codec, Records: records})
	check(t, equal("offsets of the records produced with codec "+codec, got.Offsets, want))
	return records
}

// append sends the next records with the SDK.
func (m *topic) append(t *testing.T, c *cluster, compression sdk.Compression) {
	t.Helper()
	shards := map[uint32][]sdk.Record{}
	for _, in := range m.next("sdk") {
		out := sdk.Record{Key: bytesOf(in.Key), Value: bytesOf(in.Value), Time: time.UnixMilli(in.Time)}
		for _, h := range in.Headers {
			out.Headers = append(out.Headers, sdk.Header{Key: h[0], Value: []byte(h[1])})
		}
		shards[uint32(in.Partition)] = append(shards[uint32(in.Partition)], out)
	}
	for shard, records := range shards {
		_, err := c.sdk.Append(bounded(t), stream(m.name), records, sdk.AppendOptions{Shard: &shard, Compression: compression, Idempotent: true})
		check(t, err)
	}
}

// readWithSDK returns a topic's records, ordered by partition.
func readWithSDK(t *testing.T, c *cluster, topic string) []record {
	t.Helper()
	var all []record
	for in, err := range c.sdk.Read(bounded(t), stream(topic), sdk.FromStart()) {
		check(t, err)
		out := record{Partition: int32(in.Shard), Offset: int64(in.Offset), Key: textOf(in.Key), Value: textOf(in.Value), Time: in.Time.UnixMilli()}
		for _, h := range in.Headers {
			out.Headers = append(out.Headers, header{h.Key, string(h.Value)})
		}
		all = append(all, out)
	}
	return byPartition(all)
}

// readWithCLI returns a topic's records, ordered by partition.
func readWithCLI(t *testing.T, c *cluster, topic string) []record {
	t.Helper()
	type line struct {
		Shard      int32
		Offset     int64
		Key, Value *string
		CreateTime time.Time
		Headers    []struct{ Key, Value string }
	}
	var all []record
	for _, in := range cli[line](t, c, "read", stream(topic), "--format", "ndjson") {
		out := record{Partition: in.Shard, Offset: in.Offset, Key: in.Key, Value: in.Value, Time: in.CreateTime.UnixMilli()}
		for _, h := range in.Headers {
			out.Headers = append(out.Headers, header{h.Key, h.Value})
		}
		all = append(all, out)
	}
	return byPartition(all)
}

// checkCodecs fetches count records, and checks that each of partition 0 is stored with the codec that its
// first header names. In the others, Varve may have encoded a batch again to correct its first timestamp.
func checkCodecs(t *testing.T, c *cluster, topic string, count int) {
	t.Helper()
	for _, r := range fetch(t, c.bootstrap, topic, func(all []*kgo.Record) bool { return len(all) >= count }) {
		if got, want := codecs[r.Attrs.CompressionType()], string(r.Headers[0].Value); r.Partition == 0 && got != want {
			t.Errorf("partition %d, offset %d: stored with codec %s, want %s", r.Partition, r.Offset, got, want)
		}
	}
}

// awaitPositions waits until the SDK reports the given position of a group in each partition.
// A partition without a position counts as -1. The CLI must then report the same.
func awaitPositions(t *testing.T, c *cluster, topic, group string, want []int64) {
	t.Helper()
	eventually(t, func() error {
		positions, err := c.sdk.CommittedPositions(bounded(t), stream(topic), group)
		if err != nil {
			return err
		}
		got := slices.Repeat([]int64{-1}, len(want))
		for _, p := range positions {
			got[p.Shard] = int64(p.Offset)
		}
		return equal("positions that the SDK reports for "+group, got, want)
	})
	got := slices.Repeat([]int64{-1}, len(want))
	for _, p := range cli[struct{ Shard, Offset int64 }](t, c, "group", "describe", stream(topic), group, "--json") {
		got[p.Shard] = p.Offset
	}
	check(t, equal("positions that the CLI reports for "+group, got, want))
}
