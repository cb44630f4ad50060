package record

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const base64Advice = "--format json reads keys, values and header values as base64; for text or inline JSON, use --format ndjson"

// appendJSON appends a record as the API's Record message. A stream that is not empty is
// added as the first field.
func appendJSON(b []byte, stream string, r *sdk.Record) ([]byte, error) {
	m := &varvev1.Record{
		Key: r.Key, Value: r.Value, Offset: &r.Offset,
		AppendTime: timestamppb.New(r.AppendTime), CreateTime: timestamppb.New(batch.PortableTime(r.Time.UnixMilli())),
	}
	for _, h := range r.Headers {
		m.Headers = append(m.Headers, &varvev1.Header{Key: batch.PortableName(h.Key), Value: h.Value})
	}
	text, err := protojson.Marshal(m)
	if err == nil {
		text, err = json.Marshal(json.RawMessage(text)) // This removes protojson's random spaces.
	}
	if err != nil {
		return b, err
	}
	if b = append(b, '{'); stream != "" {
		b = append(appendQuoted(append(b, `"stream":`...), []byte(stream)), ',')
	}
	return append(b, text[1:]...), nil
}

// parseJSON fills r from the API's Record message. Fields that the server assigns are ignored.
func parseJSON(line []byte, r *sdk.Record) error {
	var m varvev1.Record
	if err := protojson.Unmarshal(line, &m); err != nil {
		line = bytes.TrimSpace(line)
		if err := checkObject(line); err != nil {
			return err
		}
		if err := protojson.Unmarshal(withoutStream(line), &m); err != nil {
			return fmt.Errorf("%.200s; %s", protoReason(err), base64Advice)
		}
	}
	r.Key, r.Value = m.Key, m.Value
	for _, h := range m.GetHeaders() {
		r.Headers = append(r.Headers, sdk.Header{Key: h.GetKey(), Value: h.Value})
	}
	if t := m.GetCreateTime(); t != nil {
		if err := t.CheckValid(); err != nil {
			return fmt.Errorf(`field "createTime": %w`, err)
		}
		r.Time = explicit(t.AsTime())
	}
	return nil
}

// protoReason returns a protojson error without its prefix, whose line number is always 1.
func protoReason(err error) []byte {
	text := []byte(err.Error())
	if _, reason, found := bytes.Cut(text, []byte("): ")); found {
		return reason
	}
	return text
}

// withoutStream removes the field that appendJSON adds.
func withoutStream(object []byte) []byte {
	out := []byte{'{'}
	for name, value := range members(object) {
		if name != "stream" {
			out = append(append(append(appendQuoted(out, []byte(name)), ':'), value...), ',')
		}
	}
	return append(bytes.TrimSuffix(out, []byte(",")), '}')
}

// textAsBase64 returns a warning if a line seems to hold a word that happens to be valid base64:
// the line was not printed by a read, and a field without padding decodes to binary data.
func textAsBase64(line []byte, r *sdk.Record) string {
	if utf8.Valid(r.Key) && utf8.Valid(r.Value) {
		return ""
	}
	warning := ""
	for name, value := range members(bytes.TrimSpace(line)) {
		switch {
		case name == "appendTime":
			return ""
		case bytes.ContainsAny(value, "=+"):
		case name == "key" && !utf8.Valid(r.Key), name == "value" && !utf8.Valid(r.Value):
			warning = fmt.Sprintf("the %s %.40s is stored as binary data: %s", name, value, base64Advice)
		}
	}
	return warning
}
