package record

import (
	"bytes"
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

func TestNDJSONValues(t *testing.T) {
	deep := strings.Repeat("[", maxInlineDepth+1) + strings.Repeat("]", maxInlineDepth+1)
	for value, want := range map[string]string{
		"é <text>":                    `"value":"é <text>"`,
		"":                            `"value":""`,
		`{"n": 12345678901234567890}`: `"value":{"n": 12345678901234567890}`,
		`[1.0]`:                       `"value":[1.0]`,
		`12`:                          `"value":"12"`,
		`null`:                        `"value":"null"`,
		`"quoted"`:                    `"value":"\"quoted\""`,
		`{} `:                         `"value":"{} "`,
		"{\n}":                        `"value":"{\n}"`,
		`{broken`:                     `"value":"{broken"`,
		deep:                          `"value":"` + deep + `"`,
		"\x1b[1m\u009b":               `"value":"\u001b[1m\u009b"`,
		"\xff":                        `"valueBase64":"/w=="`,
		"\x00":                        `"valueBase64":"AA=="`,
	} {
		got := appendNDJSON(nil, "", &sdk.Record{Value: []byte(value)})
		if !bytes.Contains(got, []byte(","+want+",")) {
			t.Errorf("value %q: got %s, want it to contain %s", value, got, want)
		}
		roundTrip(t, &sdk.Record{Key: []byte(value), Value: []byte(value), Time: time.UnixMilli(1)})
	}
}

func TestEncode(t *testing.T) {
	at := time.Date(2026, 12, 25, 10, 0, 0, 5e6, time.UTC)
	r := &sdk.Record{
		Shard: 1, Offset: 7, Key: []byte("k\x1b"), Value: []byte(`{"a":{"b":2}}`), Time: at, AppendTime: at,
		Headers: []sdk.Header{{Key: "h"}, {Key: "h", Value: []byte("v")}},
	}
	template := func(text string) *Template {
		parsed, err := ParseTemplate(text)
		if err != nil {
			t.Fatalf("ParseTemplate(%q) = %v", text, err)
		}
		return parsed
	}
	for _, row := range []struct {
		e    Encoder
		want string
	}{
		{Encoder{}, `{"a":{"b":2}}` + "\n"},
		{Encoder{Format: Raw}, `{"a":{"b":2}}`},
		{Encoder{KeySeparator: []byte(":"), Delimiter: []byte{0}}, "k\x1b:" + `{"a":{"b":2}}` + "\x00"},
		{Encoder{KeySeparator: []byte(":"), Terminal: true}, `k\x1b:{"a":{"b":2}}` + "\n"},
		{Encoder{Format: NDJSON, WithStream: true}, `{"stream":"n/s","shard":1,"offset":7,"key":"k\u001b","value":{"a":{"b":2}},"headers":[{"key":"h"},{"key":"h","value":"v"}],` +
			`"createTime":"2026-12-25T10:00:00.005Z","appendTime":"2026-12-25T10:00:00.005000000Z"}` + "\n"},
		{Encoder{Format: JSON}, `{"key":"axs=","value":"eyJhIjp7ImIiOjJ9fQ==","headers":[{"key":"h"},{"key":"h","value":"dg=="}],` +
			`"createTime":"2026-12-25T10:00:00.005Z","offset":"7","appendTime":"2026-12-25T10:00:00.005Z"}` + "\n"},
		{Encoder{Template: template(`{{.Stream}}\t{{.Shard}}/{{.Offset}} {{.Header "h"}} {{.Field "a.b"}}{{.Field "c"}}`)}, "n/s\t1/7 v 2\n"},
		{Encoder{Template: template(`{{.AppendTime}} {{.CreateTime.Unix}} {{printf "%s\n" (hex .Key)}}\n`)}, "2026-12-25T10:00:00.005Z 1798192800 6b1b\n\n"},
		{Encoder{Template: template(`{{.Key}} {{base64 .Key}} {{json .Key}}`), Terminal: true}, `k\x1b axs= "k\u001b"` + "\n"},
	} {
		if got, err := row.e.Append(nil, "n/s", r); err != nil || string(got) != row.want {
			t.Errorf("got %q, %v; want %q", got, err, row.want)
		}
	}
}

func TestInvalidTemplates(t *testing.T) {
	for text, want := range map[string]string{"%k %s": "Go template", "{{.value}}": "no field .value", "{{.Value": "unclosed", "{{nothing}}": "not defined"} {
		if _, err := ParseTemplate(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseTemplate(%q) = %v, want an error with %q", text, err, want)
		}
	}
}

func roundTrip(t *testing.T, r *sdk.Record) {
	t.Helper()
	line, err := (&Encoder{Format: NDJSON, WithStream: true}).Append(nil, "n/s", r)
	if err != nil || !json.Valid(line) {
		t.Fatalf("encoded as %q, %v; want valid JSON", line, err)
	}
	want := *r
	want.Time = explicit(r.Time)
	if got, messages := decodeAll(t, bytes.NewReader(line), DecodeOptions{Format: NDJSON}); got != describe(&want) || messages != "" {
		t.Errorf("%s decodes to %q and %q, want %q", line, got, messages, describe(&want))
	}
}

// FuzzNDJSONRoundTrip makes the key, the value and a header value absent for the bits of absent.
func FuzzNDJSONRoundTrip(f *testing.F) {
	f.Add([]byte{}, []byte{}, "", []byte{}, int64(0), uint8(0))
	f.Add([]byte{}, []byte{}, "h", []byte{}, int64(-62135596800000), uint8(7))
	f.Add([]byte("\xff"), []byte(`{"a":"\ud800"}`), "\xfe", []byte("\x00"), int64(math.MaxInt64), uint8(0))
	f.Add([]byte("\ufffd\\u"), []byte("[\r]"), "\"", []byte("{}"), int64(math.MinInt64), uint8(0))
	f.Fuzz(func(t *testing.T, key, value []byte, name string, header []byte, ms int64, absent uint8) {
		for i, field := range []*[]byte{&key, &value, &header} {
			if absent&(1<<i) != 0 {
				*field = nil
			}
		}
		h := sdk.Header{Key: name, Value: header}
		roundTrip(t, &sdk.Record{Key: key, Value: value, Headers: []sdk.Header{h, h}, Time: time.UnixMilli(ms)})
	})
}
