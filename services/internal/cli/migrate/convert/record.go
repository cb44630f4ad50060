package convert

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/recompress"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// A batch that is encoded again ends at one of these limits, unless it has a single record.
const (
	maxRunBytes   = 1 << 20
	maxRunRecords = batch.MaxCount
)

// Converter holds the codecs. It is safe for concurrent use.
type Converter struct {
	codec        batch.Codec
	compressor   recompress.Compressor
	decompressor kgo.Decompressor
}

// New returns a converter.
func New() *Converter { return &Converter{decompressor: newDecompressor()} }

// decode returns the records of a batch with the times that a consumer gets.
func (c *Converter) decode(header *kmsg.RecordBatch) ([]batch.Record, error) {
	raw, err := c.decompressor.Decompress(header.Records, kgo.CompressionCodecType(header.Attributes&codecBits))
	if err != nil {
		return nil, err
	}
	var records []batch.Record
	for i := range header.NumRecords {
		length, n := binary.Varint(raw)
		var in kmsg.Record
		if n <= 0 || length < 0 || length > int64(len(raw)-n) || in.ReadFrom(raw[:n+int(length)]) != nil {
			return nil, fmt.Errorf("record %d of %d is not valid", i, header.NumRecords)
		}
		raw = raw[n+int(length):]
		r := batch.Record{Key: in.Key, Value: in.Value, Offset: header.FirstOffset + int64(in.OffsetDelta), Time: header.FirstTimestamp + in.TimestampDelta64}
		if header.Attributes&appendTimeBit != 0 {
			r.Time = header.MaxTimestamp
		}
		for _, h := range in.Headers {
			r.Headers = append(r.Headers, batch.Header{Key: h.Key, Value: h.Value})
		}
		records = append(records, r)
	}
	return records, nil
}

// addLegacy converts a message in the format of Kafka 0.10 or earlier, which may wrap compressed ones.
func (w *walk) addLegacy(b []byte) error {
	records, next, err := w.Records(source.Fetched{Batches: b}, w.next)
	if err != nil || len(records) == 0 {
		return err
	}
	piece := Piece{Next: next, Epoch: -1, Cleaned: next-w.next != int64(len(records))}
	return w.addRecords(records, batch.Compression(b[magicAt+1]&codecBits), piece)
}

// encodeRun returns a batch with the first n records, whose offsets follow each other.
func (c *Converter) encodeRun(records []batch.Record, codec batch.Compression) (b []byte, n int, _ error) {
	var builder batch.Builder
	first := records[0].Offset
	for ; n < min(len(records), maxRunRecords) && records[n].Offset == first+int64(n); n++ {
		if n > 0 && builder.SizeWith(&records[n]) > maxRunBytes {
			break
		}
		err := builder.Add(&records[n])
		if err != nil && n > 0 { // Its time is too far from that of the first record.
			break
		}
		if err != nil {
			return nil, 0, fmt.Errorf("the record at offset %d: %w: %v", first, ErrUnfit, err)
		}
	}
	b, err := c.codec.SealLarge(&builder, batch.None, batch.NoProducer())
	if err != nil {
		return nil, 0, errors.Join(ErrUnfit, err)
	}
	if codec != batch.None {
		compressed, err := c.compressor.Recompress(&c.codec, b, recompress.Target{Compression: codec})
		if err != nil {
			return nil, 0, err
		}
		if len(compressed) < len(b) {
			b = compressed
		}
	}
	batch.SetBase(b, first, -1)
	return b, n, nil
}

// Records returns the committed records that were fetched from an offset on, and the offset at which to continue. It reads them
// as franz-go's consumer does, so a comparison with them can find a mistake in [Converter.Pieces].
func (c *Converter) Records(f source.Fetched, offset int64) (records []batch.Record, next int64, _ error) {
	answer := &kmsg.FetchResponseTopicPartition{RecordBatches: f.Batches}
	for _, a := range f.Aborted {
		answer.AbortedTransactions = append(answer.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.Producer, FirstOffset: a.FirstOffset})
	}
	options := kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted()}
	parsed, next := kgo.ProcessFetchPartition(options, answer, c.decompressor, nil)
	for _, in := range parsed.Records {
		records = append(records, recordOf(in))
	}
	return records, next, parsed.Err
}

func recordOf(in *kgo.Record) batch.Record {
	const noTimestamp = -1
	r := batch.Record{Key: in.Key, Value: in.Value, Offset: in.Offset, Time: in.Timestamp.UnixMilli()}
	if in.Attrs.TimestampType() == noTimestamp {
		r.Time = noTimestamp
	}
	for _, h := range in.Headers {
		r.Headers = append(r.Headers, batch.Header{Key: h.Key, Value: h.Value})
	}
	return r
}
