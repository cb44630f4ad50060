package record

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
)

const (
	// maxLine is a little above the largest record that any stream accepts.
	maxLine = batch.MaxBatch + 1<<20
	// maxJSONLine allows for JSON escapes, which take up to six characters for one byte.
	maxJSONLine = 6 * maxLine
)

// DecodeOptions describe the input of a [Decoder]. The zero value means plain lines.
type DecodeOptions struct {
	Format Format
	// Delimiter separates records, and no other bytes are removed. If it is empty, a line
	// ends with LF or CRLF, and a byte order mark at the start of the input is dropped.
	Delimiter []byte
	// KeySeparator, if not empty, divides a line into key and value at its first occurrence.
	KeySeparator []byte
	// KeyField, if not empty, names the field of each value, a JSON object, that holds the
	// key. Dots lead into nested objects.
	KeyField string
	// Key is the key of the records that have none of their own.
	Key []byte
	// Headers come before each record's own headers.
	Headers []sdk.Header
	// NeedShard makes an [NDJSON] line without a shard invalid.
	NeedShard bool
	// Exported makes an [NDJSON] line without a stream or a shard invalid, and reads its incarnation if it has one.
	Exported bool
	// Warn, if not nil, is told about input that is probably misread, once for each cause.
	Warn func(message string)
}

// LineError says why one line of the input is not a valid record.
type LineError struct {
	Line int // counted from 1; 0 if the whole input is one record
	Err  error
}

func (e *LineError) Error() string {
	if e.Line == 0 {
		return "the input: " + e.Err.Error()
	}
	return fmt.Sprintf("line %d of the input: %v", e.Line, e.Err)
}

// Unwrap returns the cause.
func (e *LineError) Unwrap() error { return e.Err }

// Decoder reads records from text.
type Decoder struct {
	o      DecodeOptions
	lines  splitter
	isJSON bool // each line holds JSON
	line   int
	stream string
	warned bool // about a line; warnings about the whole input are given once by the splitter
	ended  bool // the one record of raw input has been read
}

// NewDecoder returns a decoder that reads from in.
func NewDecoder(in io.Reader, o DecodeOptions) *Decoder {
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	o.Headers = o.Headers[:len(o.Headers):len(o.Headers)] // Appending to them must copy.
	d := &Decoder{o: o, lines: splitter{in: in, delimiter: o.Delimiter, max: maxLine}}
	if len(o.Delimiter) == 0 {
		d.lines.delimiter = []byte("\n")
	}
	if d.isJSON = o.Format == JSON || o.Format == NDJSON; d.isJSON {
		d.lines.max = maxJSONLine
	}
	d.isJSON = d.isJSON || o.KeyField != ""
	d.lines.inspect = func(head []byte) {
		if warning := sniff(head, len(o.Delimiter) > 0); warning != "" {
			o.Warn(warning)
		}
	}
	return d
}

// Line returns the number of the line that was read last, or 0 for [Raw] input.
func (d *Decoder) Line() int { return d.line }

// Stream returns the stream that an [NDJSON] line has named last.
func (d *Decoder) Stream() string { return d.stream }

// Next reads the next record into r, whose bytes are valid until the next call. It returns
// io.EOF at the end of the input. After a [*LineError] it can be called again.
func (d *Decoder) Next(r *sdk.Record) error {
	line, err := d.nextLine()
	switch {
	case err == nil:
		if err = d.parse(line, r); err == nil {
			return nil
		}
	case err == io.EOF:
		return io.EOF
	case !errors.Is(err, ErrTooLong):
		return fmt.Errorf("read the input: %w", err)
	}
	return &LineError{d.line, err}
}

// nextLine returns the next line that stands for a record.
func (d *Decoder) nextLine() ([]byte, error) {
	if d.o.Format == Raw {
		return d.wholeInput()
	}
	for {
		line, err := d.lines.next()
		if err != nil {
			if errors.Is(err, ErrTooLong) {
				d.line++
			}
			return nil, err
		}
		d.line++
		plain := len(d.o.Delimiter) == 0
		// JSON cannot begin with a byte order mark, so there it is dropped from every line.
		// That happens when files are concatenated.
		if d.isJSON || plain && d.line == 1 {
			if string(line) == byteOrderMark && d.lines.unterminated {
				return nil, d.lines.err // an empty file
			}
			line = bytes.TrimPrefix(line, []byte(byteOrderMark))
		}
		if n := len(line) - 1; plain && n >= 0 && line[n] == '\r' {
			line = line[:n]
		}
		if !d.isJSON || len(bytes.TrimSpace(line)) > 0 {
			return line, nil
		}
	}
}

func (d *Decoder) wholeInput() ([]byte, error) {
	if d.ended {
		return nil, io.EOF
	}
	d.ended = true
	value, err := io.ReadAll(io.LimitReader(d.lines.in, maxLine+1))
	if err == nil && len(value) > maxLine {
		err = ErrTooLong
	}
	return value, err
}

func (d *Decoder) parse(line []byte, r *sdk.Record) (err error) {
	*r = sdk.Record{Headers: d.o.Headers}
	switch {
	case d.o.Format == NDJSON:
		err = d.parseNDJSON(line, r)
	case d.o.Format == JSON:
		if err = parseJSON(line, r); err == nil && !d.warned {
			d.warnOnce(textAsBase64(line, r))
		}
	case len(d.o.KeySeparator) > 0:
		if key, value, found := bytes.Cut(line, d.o.KeySeparator); found {
			r.Key, r.Value = key, value
		} else if r.Value = line; !d.warned {
			d.warnOnce(fmt.Sprintf("there is no key separator %q: such a line is stored whole, as a value", d.o.KeySeparator))
		}
	default:
		r.Value = line
	}
	if err == nil && d.o.KeyField != "" {
		r.Key, err = keyField(r.Value, d.o.KeyField)
	}
	if r.Key == nil {
		r.Key = d.o.Key
	}
	return err
}

func (d *Decoder) warnOnce(warning string) {
	if warning != "" {
		d.warned = true
		d.o.Warn((&LineError{d.line, errors.New(warning)}).Error())
	}
}

// keyField returns the key that a field of a JSON object holds: the text of a string, nil for
// null, and the JSON itself for anything else.
func keyField(value []byte, path string) ([]byte, error) {
	value = bytes.TrimSpace(value)
	if err := checkObject(value); err != nil {
		return nil, fmt.Errorf("--key-field needs a JSON object as the value: %w", err)
	}
	found := lookup(value, path)
	if found == nil {
		return nil, fmt.Errorf("the JSON object has no field %q for --key-field", path)
	}
	key, err := fieldBytes(found)
	if err != nil {
		return nil, fmt.Errorf("field %q: %w", path, err)
	}
	return key, nil
}

// lookup returns the JSON at a dotted path in a valid object, or nil. A field whose own name
// contains the dots is preferred to a nested one.
func lookup(object []byte, path string) (found []byte) {
	var nested []byte
	for name, value := range members(object) {
		if name == path {
			found = value
		} else if rest, ok := strings.CutPrefix(path, name+"."); ok && value[0] == '{' && nested == nil {
			nested = lookup(value, rest)
		}
	}
	if found == nil {
		return nested
	}
	return found
}
