package kafkasim

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// Batch is what a producer sends.
type Batch struct {
	Records []batch.Record // Their offsets are ignored.
	Codec   batch.Compression
	// Transaction, unless it is 0, is the producer whose open transaction the batch belongs to. The first batch opens it.
	Transaction int64
	// AppendTime, unless it is 0, is the time that the broker gives all records.
	AppendTime int64
}

// stored is a batch in a log.
type stored struct {
	Batch
	first, next int64
	epoch       int32
	marker      bool // It ends a transaction.
	aborted     bool
	horizon     int64 // When its null values go, or 0.
}

// aborted is an aborted transaction, with the offset of its marker.
type aborted struct {
	source.Aborted
	marker int64
}

// log is a partition.
type log struct {
	start, end int64
	epoch      int32
	batches    []*stored
	epochEnds  []int64         // For each earlier epoch.
	open       map[int64]int64 // The first offset of each open transaction, by producer.
	aborted    []aborted
}

func (l *log) stable() int64 {
	stable := l.end
	for _, first := range l.open {
		stable = min(stable, first)
	}
	return max(stable, l.start)
}

func (l *log) append(b Batch) {
	s := &stored{Batch: b, first: l.end, next: l.end + int64(len(b.Records)), epoch: l.epoch}
	s.Records = slices.Clone(b.Records)
	for i := range s.Records {
		s.Records[i].Offset = l.end + int64(i)
	}
	if _, open := l.open[b.Transaction]; b.Transaction != 0 && !open {
		l.open[b.Transaction] = l.end
	}
	l.batches, l.end = append(l.batches, s), s.next
}

func (l *log) endTransaction(producer int64, commit bool) {
	first, open := l.open[producer]
	if !open {
		return
	}
	delete(l.open, producer)
	if !commit {
		l.aborted = append(l.aborted, aborted{source.Aborted{Producer: producer, FirstOffset: first}, l.end})
		for _, s := range l.batches {
			s.aborted = s.aborted || s.Transaction == producer && s.first >= first
		}
	}
	l.batches = append(l.batches, &stored{Batch: Batch{Transaction: producer}, first: l.end, next: l.end + 1, epoch: l.epoch, marker: true, aborted: !commit})
	l.end++
}

// committed returns what a consumer gets.
func (l *log) committed() (records []batch.Record) {
	for _, s := range l.batches {
		for _, r := range s.Records {
			if s.AppendTime != 0 {
				r.Time = s.AppendTime
			}
			if !s.aborted && l.start <= r.Offset && r.Offset < l.stable() {
				records = append(records, r)
			}
		}
	}
	return records
}

// compact is one pass of the cleaner. A null value goes in the first pass after deleteRetention has passed since its first one.
func (l *log) compact(now, deleteRetention int64) {
	newest := map[string]int64{}
	for _, r := range l.committed() {
		newest[string(r.Key)] = r.Offset
	}
	for _, s := range l.batches {
		if s.marker || s.next > l.stable() {
			continue
		}
		expired := s.horizon != 0 && now >= s.horizon
		s.Records = slices.DeleteFunc(slices.Clone(s.Records), func(r batch.Record) bool {
			return s.aborted || newest[string(r.Key)] > r.Offset || r.Value == nil && expired
		})
		if s.horizon == 0 && slices.ContainsFunc(s.Records, func(r batch.Record) bool { return r.Value == nil }) {
			s.horizon = now + deleteRetention
		}
	}
	// As in Kafka, an empty batch stays at the end of the cleaned part.
	l.batches = slices.DeleteFunc(l.batches, func(s *stored) bool { return !s.marker && len(s.Records) == 0 && s.next < l.stable() })
}

// elect begins a new epoch, whose leader has the batches below an offset.
func (l *log) elect(keep int64) {
	if keep < l.end {
		l.batches = slices.DeleteFunc(l.batches, func(s *stored) bool { return s.next > keep })
		l.end = l.start
		if n := len(l.batches); n > 0 {
			l.end = max(l.start, l.batches[n-1].next)
		}
		clear(l.open)
	}
	for i := range l.epochEnds {
		l.epochEnds[i] = min(l.epochEnds[i], l.end)
	}
	l.epochEnds = append(l.epochEnds, l.end)
	l.epoch++
}

func (l *log) fetch(offset int64, maxBytes int) source.Fetched {
	f, reached := source.Fetched{Stable: l.stable()}, offset
	for _, s := range l.batches {
		if s.next <= offset || s.next > f.Stable {
			continue
		}
		b := s.encode()
		if room := maxBytes - len(f.Batches); len(b) > room && len(f.Batches) > 0 {
			f.Batches = append(f.Batches, b[:max(room, 0)]...)
			break
		}
		f.Batches, reached = append(f.Batches, b...), s.next
	}
	for _, a := range l.aborted {
		if a.marker >= offset && a.FirstOffset < reached {
			f.Aborted = append(f.Aborted, a.Aborted)
		}
	}
	return f
}

// encode returns the batch as Kafka stores it.
func (s *stored) encode() []byte {
	const appendTimeBit, transactionalBit, controlBit, horizonBit = 1 << 3, 1 << 4, 1 << 5, 1 << 6
	const lengthEnd, checksumAt = 12, 17
	h := kmsg.RecordBatch{
		FirstOffset: s.first, PartitionLeaderEpoch: s.epoch, Magic: 2, LastOffsetDelta: int32(s.next - s.first - 1),
		FirstTimestamp: -1, MaxTimestamp: -1, ProducerID: 7,
	}
	records := s.Records
	if s.Transaction != 0 {
		h.Attributes |= transactionalBit
		h.ProducerID = s.Transaction
	}
	if s.marker {
		h.Attributes |= controlBit
		records = []batch.Record{{Key: []byte{0, 0, 0, 1}, Value: make([]byte, 6), Offset: s.first}}
		if s.aborted {
			records[0].Key[3] = 0
		}
	}
	if len(records) > 0 {
		h.FirstTimestamp = records[0].Time
	}
	if s.horizon != 0 {
		h.Attributes |= horizonBit
		h.FirstTimestamp = s.horizon
	}
	for _, r := range records {
		h.Records = appendRecord(h.Records, r, &h)
		h.MaxTimestamp = max(h.MaxTimestamp, r.Time)
		h.NumRecords++
	}
	if s.AppendTime != 0 {
		h.Attributes |= appendTimeBit
		h.MaxTimestamp = s.AppendTime
	}
	if s.Codec != batch.None && len(records) > 0 {
		h.Attributes |= int16(s.Codec)
		h.Records = compress(h.Records, s.Codec)
	}
	h.Length = int32(batch.HeaderSize - lengthEnd + len(h.Records))
	b := h.AppendTo(nil)
	binary.BigEndian.PutUint32(b[checksumAt:], crc.Sum(b[checksumAt+4:]))
	return b
}

func appendRecord(b []byte, r batch.Record, h *kmsg.RecordBatch) []byte {
	out := kmsg.Record{TimestampDelta64: r.Time - h.FirstTimestamp, OffsetDelta: int32(r.Offset - h.FirstOffset), Key: r.Key, Value: r.Value}
	for _, header := range r.Headers {
		out.Headers = append(out.Headers, kmsg.Header{Key: header.Key, Value: header.Value})
	}
	out.Length = int32(len(out.AppendTo(nil)) - 1) // A length of 0 takes one byte.
	return out.AppendTo(b)
}

// compressors has one for gzip, snappy and lz4. They keep their buffers between calls.
var compressors = func() (list []kgo.Compressor) {
	for _, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression()} {
		c, _ := kgo.DefaultCompressor(codec) // It fails only for an unknown codec.
		list = append(list, c)
	}
	return list
}()

func compress(raw []byte, codec batch.Compression) []byte {
	if codec == batch.Zstd { // An encoder has a channel, which tests in different bubbles cannot share.
		encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1)) // The options are valid.
		return encoder.EncodeAll(raw, nil)
	}
	packed, _ := compressors[codec-1].Compress(new(bytes.Buffer), raw)
	return packed
}
