package record

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
)

const (
	// base64Suffix marks a field that holds binary data, as in "valueBase64".
	base64Suffix = "Base64"
	// maxInlineDepth keeps lines within the nesting limits of common JSON parsers.
	maxInlineDepth = 100
	// timeLayout has a fixed width, so that times sort as text.
	timeLayout = "2006-01-02T15:04:05.000Z"
	// appendTimeLayout keeps the precision of the server's clock, so that the time finds the
	// record again when it is given as a start or an end.
	appendTimeLayout = "2006-01-02T15:04:05.000000000Z"
)

// appendNDJSON appends a record as a JSON object. The stream is left out if it is empty.
func appendNDJSON(b []byte, stream string, r *sdk.Record) []byte {
	b = append(b, '{')
	if stream != "" {
		b = append(appendQuoted(append(b, `"stream":`...), []byte(stream)), ',')
	}
	b = strconv.AppendUint(append(b, `"shard":`...), uint64(r.Shard), 10)
	b = strconv.AppendUint(append(b, `,"offset":`...), r.Offset, 10)
	if r.Key != nil {
		b = appendField(b, `,"key`, r.Key)
	}
	if canInline(r.Value) {
		b = append(append(b, `,"value":`...), r.Value...)
	} else if r.Value != nil {
		b = appendField(b, `,"value`, r.Value)
	}
	if len(r.Headers) > 0 {
		b = append(b, `,"headers":[`...)
		for _, h := range r.Headers {
			if b = appendField(b, `{"key`, []byte(h.Key)); h.Value != nil {
				b = appendField(b, `,"value`, h.Value)
			}
			b = append(b, "},"...)
		}
		b[len(b)-1] = ']'
	}
	b = append(b, `,"createTime":`...)
	if ms := r.Time.UnixMilli(); batch.PortableTime(ms).UnixMilli() == ms {
		b = append(r.Time.UTC().AppendFormat(append(b, '"'), timeLayout), '"')
	} else {
		b = strconv.AppendInt(b, ms, 10) // RFC 3339 has no form for this year.
	}
	b = r.AppendTime.UTC().AppendFormat(append(b, `,"appendTime":"`...), appendTimeLayout)
	return append(b, `"}`...)
}

// appendField appends the start of a field's name and its data: as a string if the data is
// text, and otherwise in base64.
func appendField(b []byte, name string, data []byte) []byte {
	b = append(b, name...)
	if utf8.Valid(data) && bytes.IndexByte(data, 0) < 0 {
		return appendQuoted(append(b, `":`...), data)
	}
	return append(base64.StdEncoding.AppendEncode(append(b, base64Suffix+`":"`...), data), '"')
}

// canInline reports whether a value is a JSON object or array that survives being written as
// it is. Numbers, strings and the like stay text, so that a field of log lines has one type.
func canInline(value []byte) bool {
	if len(value) < 2 || value[0] != '{' && value[0] != '[' || !utf8.Valid(value) || !json.Valid(value) {
		return false
	}
	for i := range value {
		if isControl(value, i) {
			return false
		}
	}
	end, depth := valueEnd(value)
	return end == len(value) && depth <= maxInlineDepth
}

// parseNDJSON fills r from a line. Fields that the server assigns are ignored, unless an option asks for them.
func (d *Decoder) parseNDJSON(line []byte, r *sdk.Record) error {
	line = bytes.TrimSpace(line)
	if err := checkObject(line); err != nil {
		return err
	}
	seen := make([]string, 0, 8)
	for name, value := range members(line) {
		var err error
		switch name {
		case "key", "key" + base64Suffix:
			r.Key, err = parseField(name, value)
		case "value", "value" + base64Suffix:
			r.Value, err = parseField(name, value)
		case "headers":
			r.Headers, err = parseHeaders(r.Headers, value)
		case "createTime":
			r.Time, err = parseCreateTime(value)
		case "shard":
			if d.o.NeedShard || d.o.Exported {
				r.Shard, err = parseShard(value)
			}
		case "stream":
			err = d.parseStream(value)
		case "incarnation":
			if d.o.Exported {
				r.Incarnation, err = parseIncarnation(value)
			}
		case "offset", "appendTime":
		default:
			return fmt.Errorf("unknown field %.60q: --format ndjson takes records with the fields key, value, headers and createTime; "+
				"to store each JSON line as a record's value, use --format lines, with --key-field if it has a key", name)
		}
		if err != nil {
			return fmt.Errorf("field %q: %w", name, err)
		}
		if seen, err = once(seen, name); err != nil {
			return err
		}
	}
	for _, name := range [...]string{"stream", "shard"} {
		if d.o.Exported && !slices.Contains(seen, name) {
			return fmt.Errorf("the field %q is missing, and --as-exported needs it", name)
		}
	}
	if d.o.NeedShard && !slices.Contains(seen, "shard") {
		return errors.New(`the field "shard" is missing, and --keep-shards needs it`)
	}
	return nil
}

// once adds a field's name to the names seen so far, and fails if it is among them.
func once(seen []string, name string) ([]string, error) {
	name = strings.TrimSuffix(name, base64Suffix)
	if slices.Contains(seen, name) {
		return nil, fmt.Errorf("the %s is given more than once", name)
	}
	return append(seen, name), nil
}

// parseStream notes the stream that a line names.
func (d *Decoder) parseStream(value []byte) error {
	if value[0] != '"' {
		if d.o.Exported {
			return fmt.Errorf("%.40s is not the name of a stream", value)
		}
		return nil
	}
	if name := unquote(value); string(name) != d.stream {
		if d.stream != "" && !d.o.Exported && !d.warned {
			d.warnOnce(fmt.Sprintf("the lines name several streams, such as %.200q and %.200q, and all records go to one: "+
				"to append each to its own stream, use --as-exported in place of the stream's name", d.stream, name))
		}
		d.stream = string(name)
	}
	return nil
}

func parseIncarnation(value []byte) (uint64, error) {
	n, err := strconv.ParseUint(strings.Trim(string(value), `"`), 10, 64)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%.40s is not an incarnation", value)
	}
	return n, nil
}

func parseShard(value []byte) (uint32, error) {
	n, err := strconv.ParseUint(string(value), 10, 32)
	if err != nil {
		return 0, fmt.Errorf("%.40s is not a shard number", value)
	}
	return uint32(n), nil
}

// parseField returns the bytes of a field, which are in base64 if its name says so.
func parseField(name string, value []byte) ([]byte, error) {
	data, err := fieldBytes(value)
	if err != nil || data == nil || !strings.HasSuffix(name, base64Suffix) {
		return data, err
	}
	decoded, err := decodeBase64(data)
	if err != nil || value[0] != '"' {
		return nil, fmt.Errorf("%.40s is not a base64 string: write text in the field %q", value, strings.TrimSuffix(name, base64Suffix))
	}
	return decoded, nil
}

// decodeBase64 accepts the standard and the URL alphabet, with or without padding.
func decodeBase64(text []byte) ([]byte, error) {
	encoding := base64.RawStdEncoding
	if bytes.ContainsAny(text, "-_") {
		encoding = base64.RawURLEncoding
	}
	return encoding.AppendDecode([]byte{}, bytes.TrimRight(text, "="))
}

// parseHeaders appends the headers of [{"key":NAME,"value":VALUE},...] or of {NAME:VALUE,...}.
func parseHeaders(headers []sdk.Header, list []byte) ([]sdk.Header, error) {
	switch list[0] {
	case 'n':
	case '{':
		for name, value := range members(list) {
			data, err := fieldBytes(value)
			if err != nil {
				return nil, err
			}
			headers = append(headers, sdk.Header{Key: name, Value: data})
		}
	case '[':
		for element := range elements(list) {
			h, err := parseHeader(element)
			if err != nil {
				return nil, err
			}
			headers = append(headers, h)
		}
	default:
		return nil, errHeaderForm
	}
	return headers, nil
}

var errHeaderForm = errors.New(`expected [{"key":"NAME","value":"VALUE"}] or {"NAME":"VALUE"}`)

func parseHeader(object []byte) (h sdk.Header, err error) {
	if object[0] != '{' {
		return h, errHeaderForm
	}
	var key []byte
	seen := make([]string, 0, 2)
	for name, value := range members(object) {
		switch strings.TrimSuffix(name, base64Suffix) {
		case "key":
			key, err = parseField(name, value)
		case "value":
			h.Value, err = parseField(name, value)
		default:
			err = errHeaderForm
		}
		if err == nil {
			seen, err = once(seen, name)
		}
		if err != nil {
			return h, err
		}
	}
	if key == nil {
		return h, errHeaderForm
	}
	h.Key = string(key)
	return h, nil
}

// parseCreateTime accepts RFC 3339, or a whole number of milliseconds since 1970.
func parseCreateTime(value []byte) (time.Time, error) {
	switch value[0] {
	case 'n':
		return time.Time{}, nil
	case '"':
		text := strings.Replace(strings.ToUpper(string(unquote(value))), " ", "T", 1)
		for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04:05.999999999-0700"} {
			if t, err := time.Parse(layout, text); err == nil {
				return explicit(t), nil
			}
		}
	default:
		if ms, err := strconv.ParseInt(string(value), 10, 64); err == nil {
			return explicit(time.UnixMilli(ms)), nil
		}
	}
	return time.Time{}, fmt.Errorf(`%.40s is neither a time with a zone, such as "2026-12-25T10:00:00Z", nor milliseconds since 1970`, value)
}

// explicit keeps the first instant of the year 1 from being taken for Go's zero time, which
// the SDK replaces with the current time. Only milliseconds are stored.
func explicit(t time.Time) time.Time {
	if t.IsZero() {
		return t.Add(time.Nanosecond)
	}
	return t
}
