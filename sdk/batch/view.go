package batch

// View is a record whose headers are decoded only on request, so that a scan of an uncompressed
// batch allocates nothing for each record.
type View struct {
	Key, Value []byte // nil is null
	Offset     int64
	Time       int64 // create time, ms since 1970

	encoded []byte // the key, the value and the headers
	headers []byte // the count of the headers, and the headers
}

// Header returns the value of the last header with the given name, or nil.
func (v *View) Header(name string) []byte {
	if len(v.headers) <= 1 {
		return nil
	}
	return v.header(name)
}

func (v *View) header(name string) (value []byte) {
	s := scanner{buf: v.headers}
	for range s.length(0, 2) {
		if key, val := s.bytes(), s.bytes(); string(key) == name {
			value = val
		}
	}
	return value
}

// takeShort takes the next record if all its numbers are short, which is the usual case.
// Otherwise it takes nothing and returns false.
func (v *View) takeShort(s *scanner, info *Info) bool {
	b := s.buf
	size, from := short(b, 0)
	delta, at := short(b, from+1)
	place, at := short(b, at)
	key, keyAt := short(b, at)
	value, valueAt := short(b, keyAt+key>>1)
	headersAt, end := valueAt+value>>1, from+size>>1
	if end > uint(len(b)) || headersAt >= end || (size|place|key|value)&1 != 0 {
		return false
	}
	keyEnd := keyAt + key>>1
	v.Key, v.Value, v.headers = b[keyAt:keyEnd:keyEnd], b[valueAt:headersAt:headersAt], b[headersAt:end]
	v.Time, v.encoded = info.FirstTime+(int64(delta>>1)^-int64(delta&1)), b[at:end]
	v.Offset, s.buf = info.BaseOffset+int64(place>>1), b[end:]
	return true
}

// Views calls each with the records of a batch that has passed [Codec.Validate], until each
// returns false. The View is reused. Its slices alias b or, if the batch is compressed, memory of
// their own.
func (c *Codec) Views(b []byte, each func(*View) bool) error {
	info, err := Parse(b)
	if err != nil {
		return err
	}
	raw, err := c.unpack(nil, b[HeaderSize:], info.Compression)
	if err != nil {
		return err
	}
	var v View
	s := scanner{buf: raw}
	for i := range info.Count {
		if v.takeShort(&s, &info) {
			if !each(&v) {
				break
			}
			continue
		}
		record := s.bytes()
		if len(record) < minRecord-1 {
			return invalidf(nil, "record %d of %d is cut short", i, info.Count)
		}
		in := scanner{buf: record[1:]} // The first byte holds the attributes.
		v.Time = info.FirstTime + in.varint()
		v.Offset = info.BaseOffset + in.varint()
		v.encoded = in.buf
		v.Key = in.bytes()
		v.Value = in.bytes()
		v.headers = in.buf
		if in.bad != "" {
			return invalidf(nil, "record %d of %d: %s", i, info.Count, in.bad)
		}
		if !each(&v) {
			break
		}
	}
	return nil
}
