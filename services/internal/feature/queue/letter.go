package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
)

// Letter is a dead letter.
type Letter struct {
	ID       meta.Offset // Its offset in the internal stream.
	Record               // The original, with its place in the source stream.
	Attempts uint16
	Reason   string
	Time     meta.Micros // When the letter was stored.
	// Omitted says that key, value and headers are missing. Releases up to 0.5.0 stored only a reference
	// to a record of about 4 MiB or more. It is read from the source when it is needed, so Omitted stays
	// set only if the source no longer has it.
	Omitted bool

	moved      bool // It is being appended to its shard again, and keeps its Time.
	referenced bool // It is stored as a reference, and its record was read from the source.
}

// A letter is stored as the original record with one more header, which is always the last.
//
//	u8 version = 1 | u8 omitted | u32 shard | u64 offset | u64 append time | u16 attempts | u16 length, reason
//
// A letter that was moved has version 2, and ends with its time as a u64.
const (
	letterHeader                      = "varve-dead-letter"
	letterVersion, movedLetterVersion = 1, 2
)

// LetterOverhead bounds the bytes that a letter adds to its record.
const LetterOverhead = MaxReason + 1<<10

func (l *Letter) record() batch.Record {
	le, r := binary.LittleEndian, l.Record.Record
	b := []byte{letterVersion, 0}
	if l.Omitted {
		b[1], r = 1, batch.Record{Time: r.Time}
	}
	b = le.AppendUint64(le.AppendUint64(le.AppendUint32(b, l.Shard), uint64(l.Offset)), uint64(l.AppendTime))
	b = entry.AppendString16(le.AppendUint16(b, l.Attempts), l.Reason)
	if l.moved {
		b[0] = movedLetterVersion
		b = le.AppendUint64(b, uint64(l.Time))
	}
	r.Headers = append(slices.Clip(r.Headers), batch.Header{Key: letterHeader, Value: b})
	return r
}

// decodeLetter reads a record of an internal stream.
func decodeLetter(r Record) (Letter, error) {
	l := Letter{ID: meta.Offset(r.Offset), Record: r, Time: r.AppendTime}
	last := len(r.Headers) - 1
	if last < 0 || r.Headers[last].Key != letterHeader {
		return l, meta.Errorf(meta.ErrCorrupt, "dead letter %d lacks the header %s", l.ID, letterHeader)
	}
	d := entry.NewDecoder(r.Headers[last].Value)
	version := d.U8()
	if d.Err() == nil && version != letterVersion && version != movedLetterVersion {
		return l, meta.Errorf(meta.ErrFormatLevel, "dead letter %d has version %d: this build reads up to version %d", l.ID, version, movedLetterVersion)
	}
	l.Headers, l.Omitted = r.Headers[:last], d.Bool()
	l.Shard, l.Offset, l.AppendTime = d.U32(), int64(d.U64()), meta.Micros(d.U64())
	l.Attempts, l.Reason = d.U16(), d.String16(MaxReason)
	if version == movedLetterVersion {
		l.Time = meta.Micros(d.U64())
	}
	return l, d.Finish("dead letter")
}

// encodeLetters encodes as many of the letters as suit one batch, at least one, and returns their number.
func encodeLetters(codec *batch.Codec, letters []Letter) ([]byte, int, error) {
	var records []batch.Record
	for size := 0; len(records) < len(letters); {
		l := &letters[len(records)]
		if size += l.Size() + len(l.Reason); size > pageBytes && len(records) > 0 {
			break
		}
		records = append(records, l.record())
	}
	data, err := codec.Encode(records, batch.None, batch.NoProducer())
	if errors.Is(err, batch.ErrInvalid) { // The batch is too large, or its create times are too far apart.
		records = records[:1]
		data, err = encodeAlone(codec, &records[0])
	}
	if err != nil {
		return nil, 0, fmt.Errorf("encoding dead letters: %w", err)
	}
	return data, len(records), nil
}

// encodeAlone encodes one letter. The batch may exceed [batch.MaxBatch], because a letter is larger than its record.
func encodeAlone(codec *batch.Codec, r *batch.Record) ([]byte, error) {
	var b batch.Builder
	if err := b.Add(r); err != nil {
		return nil, err
	}
	return codec.SealLarge(&b, batch.Zstd, batch.NoProducer())
}
