package record

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/varve-io/varve/sdk"
)

// describe shows a record as KEY=VALUE and its headers; "-" is absent data.
func describe(r *sdk.Record) string {
	show := func(b []byte) string {
		if b == nil {
			return "-"
		}
		return "<" + string(b) + ">"
	}
	text := show(r.Key) + "=" + show(r.Value)
	for _, h := range r.Headers {
		text += " " + h.Key + ":" + show(h.Value)
	}
	if !r.Time.IsZero() {
		text += fmt.Sprint(" @", r.Time.UnixMilli())
	}
	return text
}

// decodeAll returns each record, or "!LINE" for an invalid line, and all errors and warnings.
func decodeAll(t testing.TB, in io.Reader, o DecodeOptions) (records, messages string) {
	o.Warn = func(message string) { messages += "warning: " + message + "\n" }
	d := NewDecoder(in, o)
	var list []string
	for {
		var r sdk.Record
		var invalid *LineError
		switch err := d.Next(&r); {
		case err == nil:
			list = append(list, describe(&r))
		case errors.As(err, &invalid):
			list, messages = append(list, fmt.Sprint("!", invalid.Line)), messages+err.Error()+"\n"
		case err == io.EOF:
			return strings.Join(list, "|"), messages
		default:
			t.Fatal(err)
		}
	}
}

func TestDecode(t *testing.T) {
	const bom = byteOrderMark
	ndjson, json, field := DecodeOptions{Format: NDJSON}, DecodeOptions{Format: JSON}, DecodeOptions{KeyField: "user.id"}
	for name, row := range map[string]struct {
		o              DecodeOptions
		in, want, says string
	}{
		"empty input":          {},
		"only a BOM":           {in: bom},
		"BOM and CRLF":         {in: bom + "a\r\n\r\nb\r", want: "-=<a>|-=<>|-=<b>"},
		"BOM on an empty line": {in: bom + "\n", want: "-=<>"},
		"inner CR and BOM":     {in: "a\n" + bom + "b\rc\r\r\n", want: "-=<a>|-=<" + bom + "b\rc\r>"},
		"exact delimiter":      {o: DecodeOptions{Delimiter: []byte("\n")}, in: bom + "a\r\n", want: "-=<" + bom + "a\r>"},
		"long delimiter":       {o: DecodeOptions{Delimiter: []byte("--")}, in: "a-b----c\n-", want: "-=<a-b>|-=<>|-=<c\n->"},
		"raw":                  {o: DecodeOptions{Format: Raw}, in: "\x1f\x8b\r\n", want: "-=<\x1f\x8b\r\n>"},
		"empty raw":            {o: DecodeOptions{Format: Raw}, want: "-=<>"},
		"key separator":        {o: DecodeOptions{KeySeparator: []byte(":")}, in: "k:a:b\n:\nv\n", want: "<k>=<a:b>|<>=<>|-=<v>", says: "warning: line 3 of the input: there is no key separator"},

		"key field":         {o: field, in: bom + `{"user":{"id":12345678901234567890}}` + "\r\n \n", want: `<12345678901234567890>=<{"user":{"id":12345678901234567890}}>`},
		"dotted field name": {o: field, in: `{"user":{"id":1},"user.id":"\u00e9"}`, want: `<é>=<{"user":{"id":1},"user.id":"\u00e9"}>`},
		"null key field":    {o: field, in: `{"user":{"id":null}}`, want: `-=<{"user":{"id":null}}>`},
		"no key field":      {o: field, in: "\n" + `{"user":1}`, want: "!2", says: `no field "user.id"`},
		"key field in text": {o: field, in: "text", want: "!1", says: "invalid JSON"},

		"text":             {o: ndjson, in: `{"key":"k","value":"paid"}`, want: "<k>=<paid>"},
		"inline JSON":      {o: ndjson, in: ` { "key" : 7 , "value" : {"a": [1e400, "}"]} } `, want: `<7>=<{"a": [1e400, "}"]}>`},
		"absent and empty": {o: ndjson, in: "{}\n" + `{"key":null,"value":""}` + "\n" + `{"keyBase64":""}`, want: "-=-|-=<>|<>=-"},
		"blank lines":      {o: ndjson, in: bom + "\r\n\t\n{}\r\n" + bom + "{}\n\nx\n", want: "-=-|-=-|!6", says: "line 6 of the input: invalid JSON"},
		"base64":           {o: ndjson, in: `{"keyBase64":"_w","valueBase64":"AP8="}`, want: "<\xff>=<\x00\xff>"},
		"not base64":       {o: ndjson, in: `{"valueBase64":"a b"}`, want: "!1", says: `write text in the field "value"`},
		"two values":       {o: ndjson, in: `{"value":"a","valueBase64":"YQ=="}`, want: "!1", says: "more than once"},
		"an event":         {o: ndjson, in: `{"user":"a"}`, want: "!1", says: "use --format lines"},
		"an array":         {o: ndjson, in: `[{}]`, want: "!1", says: "jq -c"},
		"Latin-1":          {o: ndjson, in: "{\"value\":\"\xe9\"}", want: "!1", says: "not UTF-8"},
		"surrogates":       {o: ndjson, in: `{"value":"\ud83d\ude00\\ud800"}` + "\n" + `{"value":"\ud83d"}`, want: `-=<😀\ud800>|!2`, says: "surrogate"},
		"header object":    {o: ndjson, in: `{"headers":{"b":"1","a":null,"b":2}}`, want: "-=- b:<1> a:- b:<2>"},
		"bad header":       {o: ndjson, in: `{"headers":[{"value":"x"}]}`, want: "!1", says: `field "headers"`},
		"times":            {o: ndjson, in: `{"createTime":"1970-01-01 01:00:01+0100"}` + "\n" + `{"createTime":5}` + "\n" + `{"createTime":"noon"}`, want: "-=- @1000|-=- @5|!3", says: "milliseconds"},
		"no shard":         {o: DecodeOptions{Format: NDJSON, NeedShard: true}, in: `{"shard":1}` + "\n{}", want: "-=-|!2", says: "--keep-shards"},
		"defaults": {
			o:  DecodeOptions{Format: NDJSON, Key: []byte("d"), Headers: []sdk.Header{{Key: "h"}}},
			in: `{"key":"k","headers":{"i":""}}` + "\n{}", want: "<k>=- h:- i:<>|<d>=- h:-",
		},

		"json":              {o: json, in: bom + `{"stream":"a/b","value":"AP8="}` + "\r\n\r\n", want: "-=<\x00\xff>"},
		"json with a word":  {o: json, in: `{"value":"paid"}`, want: "-=<\xa5\xa8\x9d>", says: `warning: line 1 of the input: the value "paid" is stored as binary data`},
		"json from a read":  {o: json, in: `{"value":"paid","appendTime":"2026-01-01T00:00:00Z"}`, want: "-=<\xa5\xa8\x9d>"},
		"json with a text":  {o: json, in: `{"value":"not paid"}`, want: "!1", says: "use --format ndjson"},
		"json with objects": {o: json, in: `{"value":{"a":1}}`, want: "!1", says: "base64"},
	} {
		for _, in := range []io.Reader{strings.NewReader(row.in), iotest.OneByteReader(strings.NewReader(row.in)), iotest.DataErrReader(strings.NewReader(row.in))} {
			got, messages := decodeAll(t, in, row.o)
			if got != row.want || !strings.Contains(messages, row.says) || row.says == "" && messages != "" {
				t.Errorf("%s, from a %T: got %q and %q, want %q and %q", name, in, got, messages, row.want, row.says)
			}
		}
	}
}

func TestWarningsAboutTheInput(t *testing.T) {
	for in, want := range map[string]string{
		"\x1f\x8b\x08\x00":        "gzip",
		"\x28\xb5\x2f\xfd":        "zstd",
		"\xff\xfea\x00\n\x00":     "UTF-16 text",
		"\xfe\xff\x00a\x00\n":     "UTF-16 text",
		"a\x00b\x00\n\x00":        "UTF-16LE",
		"\x00a\x00b\x00\n":        "UTF-16BE",
		"a\rb\r":                  `--delimiter '\r'`,
		"a\r":                     "",
		"one\x00two\x00three\x00": "",
	} {
		if _, got := decodeAll(t, strings.NewReader(in), DecodeOptions{}); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("input %q: warned %q, want %q", in, got, want)
		}
	}
}

func TestAVeryLongLineIsReportedAndSkipped(t *testing.T) {
	d := NewDecoder(strings.NewReader("a\n"+strings.Repeat("x", 4*maxLine)+"\nb\n"), DecodeOptions{})
	var r sdk.Record
	for line, want := range []error{nil, ErrTooLong, nil} {
		if err := d.Next(&r); !errors.Is(err, want) || d.Line() != line+1 {
			t.Fatalf("Next = %v at line %d, want %v at line %d", err, d.Line(), want, line+1)
		}
	}
	if string(r.Value) != "b" || len(d.lines.buf) > 2*maxLine {
		t.Errorf("last value %.20q with a buffer of %d bytes, want \"b\" and at most %d", r.Value, len(d.lines.buf), 2*maxLine)
	}
}

func TestAReadErrorDoesNotYieldAPartialLine(t *testing.T) {
	broken := errors.New("broken")
	d := NewDecoder(io.MultiReader(strings.NewReader("part"), iotest.ErrReader(broken)), DecodeOptions{})
	if err := d.Next(new(sdk.Record)); !errors.Is(err, broken) || errors.As(err, new(*LineError)) {
		t.Errorf("Next = %v, want the read error", err)
	}
}

func TestUnescape(t *testing.T) {
	for in, want := range map[string]string{`\r\n\t\0`: "\r\n\t\x00", `\x1e;`: "\x1e;", `\\n`: `\n`, `\`: `\`, `\q\xzz\x1`: `\q\xzz\x1`} {
		if got := Unescape(in); string(got) != want {
			t.Errorf("Unescape(%q) = %q, want %q", in, got, want)
		}
	}
}

// FuzzSplit compares the splitter with bytes.Split.
func FuzzSplit(f *testing.F) {
	f.Add([]byte("a--bcdefgh---i--"), []byte("--"), uint8(3))
	f.Add([]byte("abab\n\ntoo long"), []byte("\n"), uint8(4))
	f.Add([]byte("xxxxxxaabaab"), []byte("aab"), uint8(0))
	f.Fuzz(func(t *testing.T, in, delimiter []byte, longest uint8) {
		if len(delimiter) == 0 {
			return
		}
		var got, want []string
		parts := bytes.Split(in, delimiter)
		for i, part := range parts {
			if len(part) > int(longest) {
				want = append(want, "too long")
			} else if len(part) > 0 || i < len(parts)-1 {
				want = append(want, "="+string(part))
			}
		}
		s := splitter{in: iotest.OneByteReader(bytes.NewReader(in)), delimiter: delimiter, max: int(longest)}
		for line, err := s.next(); err != io.EOF; line, err = s.next() {
			if err != nil {
				got = append(got, err.Error())
			} else {
				got = append(got, "="+string(line))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// FuzzDecode checks that no input crashes a decoder, and that line ends and a byte order mark
// do not change the records of JSON input.
func FuzzDecode(f *testing.F) {
	f.Add(`{"key":"k","value":{"a":{"b":"\ud83d\ude00"}},"headers":[{"keyBase64":"/w=="}],"createTime":1}` + "\n" + `{"value":"paid","stream":""}`)
	f.Add(`{"a":{"b":[]},"headers":{"\"":"\\"}}`)
	f.Fuzz(func(t *testing.T, in string) {
		if strings.Contains(in, "\r") || strings.HasPrefix(in, byteOrderMark) {
			return
		}
		for _, o := range []DecodeOptions{{Format: NDJSON}, {Format: JSON}, {KeyField: "a.b"}, {Format: NDJSON, KeyField: "a.b"}} {
			want, _ := decodeAll(t, strings.NewReader(in), o)
			got, _ := decodeAll(t, strings.NewReader(byteOrderMark+strings.ReplaceAll(in, "\n", "\r\n")), o)
			if got != want {
				t.Errorf("%+v: got %q with BOM and CRLF, want %q", o, got, want)
			}
		}
	})
}
