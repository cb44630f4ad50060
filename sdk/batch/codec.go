package batch

import (
	"iter"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// Codec encodes batches and reads their records. The zero value is ready. It keeps
// compressors and buffers between calls: have one for each client or server. Safe
// for concurrent use.
type Codec struct {
	zstdWriter func() (*zstd.Encoder, error)
	zstdReader func() (*zstd.Decoder, error)
	once       sync.Once
	records    sync.Pool // of *Record
	buffers    sync.Pool // of *[]byte, for Validate
}

// Encode packs records into one batch. See [Codec.Seal].
func (c *Codec) Encode(records []Record, compression Compression, p Producer) ([]byte, error) {
	var b Builder
	size := 0
	for i := range records {
		size += len(records[i].Key) + len(records[i].Value) + 16
	}
	b.Grow(min(size, MaxRaw))
	for i := range records {
		if err := b.Add(&records[i]); err != nil {
			return nil, err
		}
	}
	return c.Seal(&b, compression, p)
}

// Records yields the records of a batch in order; after an error it ends. Keys,
// values and header values alias b, or, when the batch is compressed, memory of
// their own. The checksum is not verified: see [Check].
func (c *Codec) Records(b []byte) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if err := c.Each(b, func(r *Record) bool { return yield(*r, nil) }); err != nil {
			yield(Record{}, err)
		}
	}
}

// BoundedRecords is [Codec.Records] for the batches of untrusted writers. A header of two bytes
// takes forty once it is decoded, so a record with more than [MaxHeaders] is yielded without its
// headers and with [ErrTooManyHeaders]. After that error, and no other, the iteration continues.
func (c *Codec) BoundedRecords(b []byte) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		err := c.each(b, true, func(r *Record) bool {
			if r.Headers != nil && len(r.Headers) == 0 { // See scanner.bounded.
				r.Headers = nil
				return yield(*r, ErrTooManyHeaders)
			}
			return yield(*r, nil)
		})
		if err != nil {
			yield(Record{}, err)
		}
	}
}

// Each is [Codec.Records] without a copy of each: it calls each until that says false, with
// one Record that is filled anew.
func (c *Codec) Each(b []byte, each func(*Record) bool) error { return c.each(b, false, each) }

func (c *Codec) each(b []byte, bounded bool, each func(*Record) bool) error {
	info, err := Parse(b)
	if err != nil {
		return err
	}
	raw, err := c.unpack(nil, b[HeaderSize:], info.Compression)
	if err != nil {
		return err
	}
	return c.scan(scanner{buf: raw, bounded: bounded}, &info, true, each)
}

// Validate is [Check] that also goes through the records, decompressing them, so
// that what passes can be read by everyone. maxValue bounds a record's value in
// bytes; 0 means [MaxRecord]. Every stored batch passes. For a new batch, see
// [Codec.ValidateAppend].
func (c *Codec) Validate(b []byte, maxValue int) (Info, error) {
	info, err := Check(b)
	if err != nil {
		return Info{}, err
	}
	if maxValue == 0 {
		maxValue = MaxRecord
	}
	raw := b[HeaderSize:]
	if info.Compression != None {
		buffer, ok := c.buffers.Get().(*[]byte)
		if !ok {
			buffer = new([]byte)
		}
		defer c.buffers.Put(buffer)
		if raw, err = c.unpack((*buffer)[:0], raw, info.Compression); err != nil {
			return Info{}, err
		}
		*buffer = raw
	}
	var large error
	err = c.scan(scanner{buf: raw}, &info, false, func(r *Record) bool {
		if len(r.Value) > maxValue {
			large = invalidf(ErrTooLarge, "record %d has a value of %d bytes: at most %d", r.Offset-info.BaseOffset, len(r.Value), maxValue)
		}
		return large == nil
	})
	if err == nil {
		err = large
	}
	if err != nil {
		return Info{}, err
	}
	return info, nil
}

// ValidateAppend is [Codec.Validate] for a batch that is not stored yet. It also refuses one above [MaxBatch], and an LZ4 frame
// that has a wrong checksum ([ErrChecksum]) or otherwise violates the frame format. Do not use it on
// stored batches, because release 1d48396 accepted such frames.
func (c *Codec) ValidateAppend(b []byte, maxValue int) (Info, error) {
	if len(b) > MaxBatch {
		return Info{}, invalidf(ErrTooLarge, "%d bytes: at most %d", len(b), MaxBatch)
	}
	info, err := c.Validate(b, maxValue)
	if err == nil && info.Compression == LZ4 {
		err = verifyLZ4(b[HeaderSize:])
	}
	if err != nil {
		return Info{}, err
	}
	return info, nil
}

// scan calls each with every record until it says false. The record is reused.
func (c *Codec) scan(s scanner, info *Info, keep bool, each func(*Record) bool) error {
	r, ok := c.records.Get().(*Record)
	if !ok {
		r = new(Record)
	}
	defer c.records.Put(r)
	latest := info.FirstTime
	for i := range info.Count {
		if !s.plain(r, info, i) {
			s.record(r, info, i, keep)
		}
		if s.bad != "" {
			return invalidf(nil, "record %d of %d: %s", i, info.Count, s.bad)
		}
		latest = max(latest, r.Time)
		if i == info.Count-1 {
			if len(s.buf) > 0 {
				return invalidf(nil, "%d bytes after its last record", len(s.buf))
			}
			if latest != info.MaxTime {
				return invalidf(nil, "latest time is %d, but its header says %d", latest, info.MaxTime)
			}
		}
		if !each(r) {
			return nil
		}
	}
	return nil
}
