package queue

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/varve-io/varve/meta"
)

// Receipt names one lease of one record.
type Receipt struct {
	Incarnation meta.Incarnation // Of the source stream.
	Shard       uint32           // Of the source stream, unless Redriven is set.
	Redriven    bool             // The record is in the queue's internal stream.
	Lineage     meta.Lineage
	Epoch       meta.Epoch
	Offset      meta.Offset
	Attempt     uint16
	// Serial tells apart leases that agree in all other fields, as after a release or a reset.
	Serial uint64
}

// ErrStaleReceipt refuses a receipt whose lease has ended.
var ErrStaleReceipt = errors.New("the receipt is stale: its lease has expired, was settled, or ended with a reset or a restore; the record is delivered again unless it is done")

const (
	receiptVersion = 1
	longestReceipt = 128
)

// Encode returns the receipt as text. The text includes a checksum over the queue's name.
func (r Receipt) Encode(stream meta.StreamName, group string) string {
	var text [longestReceipt]byte
	return string(r.appendText(text[:0], stream, group))
}

func (r Receipt) appendText(text []byte, stream meta.StreamName, group string) []byte {
	shard := uint64(r.Shard) << 1
	if r.Redriven {
		shard |= 1
	}
	b := append(make([]byte, 0, 64+len(stream.Namespace)+len(stream.Name)+len(group)), receiptVersion)
	for _, n := range [...]uint64{uint64(r.Incarnation), shard, uint64(r.Lineage), uint64(r.Epoch), uint64(r.Offset), uint64(r.Attempt), r.Serial} {
		b = binary.AppendUvarint(b, n)
	}
	summed := append(append(b, stream.Namespace...), 0)
	summed = append(append(append(summed, stream.Name...), 0), group...)
	return base64.RawURLEncoding.AppendEncode(text, binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(summed)))
}

// ParseReceipt reads what [Receipt.Encode] returned for the same queue.
func ParseReceipt(text string, stream meta.StreamName, group string) (Receipt, error) {
	var given, decoded, again [longestReceipt]byte
	b, _ := base64.RawURLEncoding.AppendDecode(decoded[:0], given[:copy(given[:], text)]) // The comparison below refuses all invalid input.
	b = b[min(1, len(b)):]
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		b = b[max(n, 0):]
		return v
	}
	incarnation, shard := next(), next()
	r := Receipt{
		Incarnation: meta.Incarnation(incarnation), Shard: uint32(shard >> 1), Redriven: shard&1 != 0,
		Lineage: meta.Lineage(next()), Epoch: meta.Epoch(next()), Offset: meta.Offset(next()), Attempt: uint16(next()), Serial: next(),
	}
	if string(r.appendText(again[:0], stream, group)) != text {
		return Receipt{}, meta.Invalidf("%.64q is not a receipt of queue %s on stream %s: pass a receipt exactly as it was received", text, group, stream)
	}
	return r, nil
}
