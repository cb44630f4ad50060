package http

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// format is how records appear in a response.
type format uint8

const (
	formatBinary  format = iota // The values, one after the other. SSE has them in base64.
	formatText                  // The same, but SSE has them as text.
	formatJSON                  // A JSON array of the values.
	formatRecords               // A JSON array of objects with all fields of each record.
)

func formatOf(st *api.Stream) format {
	switch kind := mediaType(st.Config.ContentType); {
	case kind == typeJSON:
		return formatJSON
	case strings.HasPrefix(kind, "text/"):
		return formatText
	}
	return formatBinary
}

// encode returns the body that holds the records. It begins in a buffer of the pool.
func (f format) encode(pool *batch.Pool, shard uint32, records []recordapi.Record) []byte {
	size := len("[]")
	for i := range records {
		size += len(records[i].Value) + len(",")
	}
	body := pool.Get(size)[:0]
	if f == formatBinary || f == formatText {
		for i := range records {
			body = append(body, records[i].Value...)
		}
		return body
	}
	body = append(body, '[')
	for i := range records {
		if i > 0 {
			body = append(body, ',')
		}
		switch r := &records[i]; {
		case f == formatRecords:
			body = appendJSON(body, describeRecord(shard, r))
		case r.Value == nil:
			body = append(body, "null"...)
		case isJSON(r.Value):
			body = append(body, r.Value...)
		default: // Other protocols can append any bytes, which must not break the array.
			body = appendJSON(body, string(r.Value))
		}
	}
	return append(body, ']')
}

func appendJSON(b []byte, value any) []byte {
	text, _ := json.Marshal(value) // The callers' types always have an encoding.
	return append(b, text...)
}

// pairJSON is a key and a value. Each is a string if it is UTF-8, in base64 otherwise, and missing if null.
type pairJSON struct {
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"keyBase64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"valueBase64,omitempty"`
}

// recordJSON has the fields that "varve append --format ndjson" reads.
type recordJSON struct {
	Shard  uint32 `json:"shard"`
	Offset int64  `json:"offset"`
	pairJSON
	Headers    []pairJSON `json:"headers,omitempty"`
	CreateTime string     `json:"createTime"`
	AppendTime string     `json:"appendTime"`
}

func describeRecord(shard uint32, r *recordapi.Record) recordJSON {
	out := recordJSON{
		Shard: shard, Offset: r.Offset, pairJSON: describePair(r.Key, r.Value),
		CreateTime: batch.PortableTime(r.Time).UTC().Format(time.RFC3339Nano), AppendTime: r.AppendTime.Time().UTC().Format(time.RFC3339Nano),
	}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, describePair([]byte(h.Key), h.Value))
	}
	return out
}

func describePair(key, value []byte) (p pairJSON) {
	p.Key, p.KeyBase64 = textOrBinary(key)
	p.Value, p.ValueBase64 = textOrBinary(value)
	return p
}

func textOrBinary(data []byte) (*string, []byte) {
	if data != nil && utf8.Valid(data) {
		return new(string(data)), nil
	}
	return nil, data
}

// dataEvent returns the SSE event that holds a body and ends at the offset id. No body can end the
// event early, because every line break in it begins another data line.
func (f format) dataEvent(body []byte, id string) []byte {
	const opening = "event: data\ndata:"
	event := append(make([]byte, 0, len(opening)+len(body)+len("\nid: \n\n")+len(id)), opening...)
	if f == formatBinary {
		event = base64.StdEncoding.AppendEncode(event, body)
		body = nil
	}
	for i, c := range body {
		switch afterBreak := i == 0 || body[i-1] == '\n' || body[i-1] == '\r'; {
		case c == '\n' && i > 0 && body[i-1] == '\r':
		case c == '\n' || c == '\r':
			event = append(event, "\ndata:"...)
		case c == ' ' && afterBreak: // A parser removes one space after the colon.
			event = append(event, "  "...)
		default:
			event = append(event, c)
		}
	}
	return append(append(append(event, "\nid: "...), id...), "\n\n"...)
}
