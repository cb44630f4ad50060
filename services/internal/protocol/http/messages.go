package http

import (
	"bytes"
	"encoding/json"
	"iter"
	"net/http"
	"unicode/utf8"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// recordMemory is the approximate memory that a record needs beside its bytes.
const recordMemory = 128

// records returns the records that a body holds in a stream of the given content type.
func (x *exchange) records(contentType string, body, key []byte) ([]batch.Record, error) {
	headers, headerBytes := delayHeaders(x.r.Header)
	if len(body) == 0 {
		return nil, nil
	}
	if mediaType(contentType) != typeJSON {
		return []batch.Record{{Key: key, Value: body, Headers: headers, Time: recordapi.NoCreateTime}}, nil
	}
	if !isJSON(body) {
		return nil, invalidJSON(body)
	}
	count := 0
	for range messages(body) {
		count++
	}
	if count > maxMessages {
		return nil, refuse(http.StatusRequestEntityTooLarge, "the array has %d elements: send at most %d in one append", count, maxMessages)
	}
	if count > 1 {
		if err := x.reserve(count * (recordMemory + len(key) + headerBytes)); err != nil {
			return nil, err
		}
	}
	records := make([]batch.Record, 0, count)
	for value := range messages(body) {
		records = append(records, batch.Record{Key: key, Value: value, Headers: headers, Time: recordapi.NoCreateTime})
	}
	return records, nil
}

func isJSON(data []byte) bool { return json.Valid(data) && utf8.Valid(data) }

func invalidJSON(body []byte) error {
	if err := json.Unmarshal(body, new(json.RawMessage)); err != nil {
		return invalid("the body is not valid JSON: %v", err)
	}
	return invalid("the body is not valid JSON: it is not UTF-8")
}

// messages yields the elements of a JSON array, or the one value that is not an array. The input
// must be valid JSON.
func messages(data []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		data := bytes.TrimSpace(data)
		if data[0] != '[' {
			yield(data)
			return
		}
		for rest := bytes.TrimSpace(data[1 : len(data)-1]); len(rest) > 0; {
			n := elementLength(rest)
			if !yield(bytes.TrimSpace(rest[:n])) {
				return
			}
			rest = rest[min(n+1, len(rest)):]
		}
	}
}

// elementLength returns the index of the first comma outside any value, or else the length of list.
func elementLength(list []byte) int {
	depth, quoted := 0, false
	for i := 0; i < len(list); i++ {
		switch c := list[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		case c == ',' && depth == 0:
			return i
		}
	}
	return len(list)
}

// checkSizes refuses a value above the stream's limit.
func checkSizes(st *api.Stream, records []batch.Record) error {
	for i := range records {
		if size, limit := int64(len(records[i].Value)), st.Effective.MaxRecordBytes; size > limit {
			return refuse(http.StatusRequestEntityTooLarge, "a record has %d bytes, and stream %s takes at most %d: split it into several appends", size, st.Name, limit)
		}
	}
	return nil
}
