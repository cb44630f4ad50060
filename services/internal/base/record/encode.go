package record

import (
	"fmt"
	"unicode/utf8"

	"github.com/varve-io/varve/sdk"
)

// Encoder writes records as text. The zero value writes each value on a line.
type Encoder struct {
	Format Format
	// Template, if not nil, takes the place of Format.
	Template *Template
	// Delimiter follows each record, except in the format [Raw]. The default is a line feed.
	Delimiter []byte
	// KeySeparator, if not empty, makes the format [Lines] print the key, the separator and the value.
	KeySeparator []byte
	// WithStream adds the field "stream" to the JSON formats.
	WithStream bool
	// WithIncarnation adds the field "incarnation" to [NDJSON], for [DecodeOptions.Exported].
	WithIncarnation bool
	// Terminal escapes the control characters in keys, values and headers, so that a record
	// cannot change the screen. It does not apply to the format [Raw].
	Terminal bool
}

// Append appends a record of a stream to b. After an error it returns b unchanged.
func (e *Encoder) Append(b []byte, stream string, r *sdk.Record) ([]byte, error) {
	var out []byte
	name := ""
	if e.WithStream {
		name = stream
	}
	var err error
	switch {
	case e.Template != nil:
		out, err = e.Template.append(b, stream, r, e.text)
	case e.Format == Raw:
		return append(b, r.Value...), nil
	case e.Format == NDJSON:
		out = appendNDJSON(b, name, r)
		if e.WithIncarnation {
			out = fmt.Appendf(out[:len(out)-1], `,"incarnation":"%d"}`, r.Incarnation)
		}
	case e.Format == JSON:
		out, err = appendJSON(b, name, r)
	case len(e.KeySeparator) > 0:
		out = e.text(append(e.text(b, r.Key), e.KeySeparator...), r.Value)
	default:
		out = e.text(b, r.Value)
	}
	switch {
	case err != nil:
		return b, fmt.Errorf("print the record at offset %d of %s shard %d: %w", r.Offset, stream, r.Shard, err)
	case len(e.Delimiter) > 0:
		return append(out, e.Delimiter...), nil
	case e.Template != nil && e.Template.endsLine:
		return out, nil
	}
	return append(out, '\n'), nil
}

// text appends record data, which is changed only for a terminal.
func (e *Encoder) text(b, data []byte) []byte {
	if !e.Terminal {
		return append(b, data...)
	}
	for len(data) > 0 {
		r, size := utf8.DecodeRune(data)
		if r == '\t' || r == '\n' || (r != utf8.RuneError || size > 1) && !isControl(data, 0) {
			b = append(b, data[:size]...)
		} else {
			for _, c := range data[:size] {
				b = fmt.Appendf(b, `\x%02x`, c)
			}
		}
		data = data[size:]
	}
	return b
}
