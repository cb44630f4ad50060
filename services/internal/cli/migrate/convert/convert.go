package convert

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// The places of fields in a batch.
const (
	lengthAt, lengthEnd = 8, 12
	magicAt             = 16
	attributesAt        = 21
)

// The bits of a batch's attributes.
const (
	codecBits        = 7
	appendTimeBit    = 1 << 3
	transactionalBit = 1 << 4
	controlBit       = 1 << 5
	deleteHorizonBit = 1 << 6 // The first timestamp is then the time at which the null values go.
)

// ErrUnfit is the error for a record that no batch of Varve can hold.
var ErrUnfit = errors.New("it does not fit into a batch")

// Piece is the next part of a partition.
type Piece struct {
	// Batch is nil if the piece only passes over offsets.
	Batch []byte
	Next  int64 // The offset after the piece.
	Epoch int32 // The source's leader epoch, or -1.
	// Cleaned says that the source's compaction has removed a record from the piece, or just before it.
	Cleaned bool
}

// Pieces converts what was fetched from an offset on. It changes the fetched bytes, and the batches may alias them. With
// small, it encodes all records again in small batches, for a batch that is too large once it is decompressed.
func (c *Converter) Pieces(f source.Fetched, offset int64, small bool) ([]Piece, error) {
	w := &walk{Converter: c, next: offset, small: small, aborted: slices.Clone(f.Aborted), open: map[int64]bool{}}
	slices.SortFunc(w.aborted, func(a, b source.Aborted) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	for rest := f.Batches; len(rest) > magicAt; {
		size := lengthEnd + uint64(binary.BigEndian.Uint32(rest[lengthAt:]))
		if size > uint64(len(rest)) {
			break
		}
		if err := w.add(rest[:size:size]); err != nil {
			return w.pieces, fmt.Errorf("the batch at offset %d: %w", binary.BigEndian.Uint64(rest), err)
		}
		rest = rest[size:]
	}
	return w.pieces, nil
}

// walk is one call of [Converter.Pieces].
type walk struct {
	*Converter
	small  bool
	next   int64
	pieces []Piece

	aborted []source.Aborted // These have not begun yet.
	open    map[int64]bool   // The producers whose present transaction is aborted.
}

func (w *walk) add(b []byte) error {
	if len(b) <= magicAt {
		return errors.New("it is shorter than any header")
	}
	if b[magicAt] < 2 {
		return w.addLegacy(b)
	}
	var header kmsg.RecordBatch
	if b[magicAt] > 2 || header.ReadFrom(b) != nil || header.LastOffsetDelta < 0 {
		return errors.New("its header is not valid")
	}
	if got := crc.Sum(b[attributesAt:]); got != uint32(header.CRC) {
		return fmt.Errorf("checksum mismatch: got %08x, want %08x", got, uint32(header.CRC))
	}
	end := header.FirstOffset + int64(header.LastOffsetDelta) + 1
	dropped := w.drops(&header, end)
	if end <= w.next {
		return nil
	}
	whole := int64(header.NumRecords) == end-header.FirstOffset
	piece := Piece{Next: end, Epoch: header.PartitionLeaderEpoch, Cleaned: header.FirstOffset > w.next || !whole}
	switch {
	case dropped, header.NumRecords == 0:
	case whole && header.FirstOffset >= w.next && header.Attributes&(appendTimeBit|deleteHorizonBit) == 0 && !w.small:
		binary.BigEndian.PutUint16(b[attributesAt:], uint16(header.Attributes&codecBits))
		batch.SetProducer(b, batch.NoProducer())
		piece.Batch = b
	default:
		records, err := w.decode(&header)
		if err != nil {
			return err
		}
		return w.addRecords(records, batch.Compression(header.Attributes&codecBits), piece)
	}
	w.emit(piece)
	return nil
}

// drops follows the transactions up to the end of a batch, and reports whether consumers do not get that batch.
func (w *walk) drops(header *kmsg.RecordBatch, end int64) bool {
	for len(w.aborted) > 0 && w.aborted[0].FirstOffset < end {
		w.open[w.aborted[0].Producer] = true
		w.aborted = w.aborted[1:]
	}
	if header.Attributes&controlBit != 0 {
		if isAbortMarker(header) {
			delete(w.open, header.ProducerID)
		}
		return true
	}
	return header.Attributes&transactionalBit != 0 && w.open[header.ProducerID]
}

// isAbortMarker reports whether a control batch ends an aborted transaction. The key of its record is a version and a type.
func isAbortMarker(header *kmsg.RecordBatch) bool {
	const abortType = 0
	var marker kmsg.Record
	if header.NumRecords == 0 || marker.ReadFrom(header.Records) != nil || len(marker.Key) < 4 {
		return false
	}
	return binary.BigEndian.Uint16(marker.Key[2:]) == abortType
}

func (w *walk) emit(p Piece) {
	w.pieces = append(w.pieces, p)
	w.next = p.Next
}

// addRecords encodes the records of one batch of the source again, which the given piece describes as a whole.
func (w *walk) addRecords(records []batch.Record, codec batch.Compression, whole Piece) error {
	records = slices.DeleteFunc(records, func(r batch.Record) bool { return r.Offset < w.next })
	for len(records) > 0 {
		first := records[0].Offset
		b, n, err := w.encodeRun(records, codec)
		if err != nil {
			return err
		}
		if first < w.next || first+int64(n) > whole.Next {
			return fmt.Errorf("its record at offset %d is out of order", first)
		}
		w.emit(Piece{Batch: b, Next: first + int64(n), Epoch: whole.Epoch, Cleaned: whole.Cleaned})
		records = records[n:]
	}
	if w.next < whole.Next {
		w.emit(whole)
	}
	return nil
}
