package batch

import "encoding/binary"

// Encoded returns the key, the value and the headers of the record as they are stored.
func (v *View) Encoded() []byte { return v.encoded }

// AddView is [Builder.Add] for a record of another batch. It copies the headers without decoding them.
func (b *Builder) AddView(v *View) error {
	if b.count == 0 {
		b.first, b.maxTime = v.Time, v.Time
	}
	delta := v.Time - b.first
	n := 1 + varintLen(delta) + varintLen(int64(b.count)) + len(v.encoded)
	switch {
	case (delta < 0) != (v.Time < b.first):
		return invalidf(nil, "times %d and %d are too far apart for one batch", b.first, v.Time)
	case b.count >= MaxCount:
		return invalidf(ErrTooLarge, "more than %d records", MaxCount)
	case b.Size()-HeaderSize+varintLen(int64(n))+n > MaxRaw:
		return invalidf(ErrTooLarge, "records have more than %d bytes", MaxRaw)
	}
	if len(b.buf) == 0 {
		b.buf = append(b.buf, make([]byte, HeaderSize)...)
	}
	b.buf = append(binary.AppendVarint(b.buf, int64(n)), 0)
	b.buf = binary.AppendVarint(binary.AppendVarint(b.buf, delta), int64(b.count))
	b.buf = append(b.buf, v.encoded...)
	b.maxTime = max(b.maxTime, v.Time)
	b.count++
	return nil
}
