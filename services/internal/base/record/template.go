package record

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"text/template"
	"time"

	"github.com/varve-io/varve/sdk"
)

// Template is a Go text/template that prints one record.
type Template struct {
	parsed   *template.Template
	endsLine bool // its text ends with a line feed, so none is added
}

// templateRecord holds the fields that a template can use.
type templateRecord struct {
	Stream                 string
	Shard                  uint32
	Offset                 uint64
	Key, Value             string
	Headers                []templateHeader
	CreateTime, AppendTime templateTime
}

type templateHeader struct{ Key, Value string }

// templateTime prints as RFC 3339 and keeps the methods of time.Time.
type templateTime struct{ time.Time }

func (t templateTime) String() string { return t.UTC().Format(timeLayout) }

// Header returns the value of the last header with a name, or "".
func (r templateRecord) Header(name string) (value string) {
	for _, h := range r.Headers {
		if h.Key == name {
			value = h.Value
		}
	}
	return value
}

// Field returns a field of a value that is a JSON object, or "". Dots lead into nested objects.
func (r templateRecord) Field(path string) string {
	data, _ := keyField([]byte(r.Value), path) // A record without the field prints nothing.
	return string(data)
}

// ParseTemplate parses a template. Outside of {{ }}, the escapes of [Unescape] are replaced.
func ParseTemplate(text string) (*Template, error) {
	if !strings.Contains(text, "{{") {
		return nil, errors.New("it uses no field of the record: write a Go template such as '{{.Offset}} {{.Key}} {{.Value}}'")
	}
	var source strings.Builder
	for rest := text; rest != ""; {
		literal, _, _ := strings.Cut(rest, "{{")
		action, _, _ := strings.Cut(rest[len(literal):], "}}")
		end := min(len(rest), len(literal)+len(action)+len("}}"))
		source.Write(Unescape(literal))
		source.WriteString(rest[len(literal):end])
		rest = rest[end:]
	}
	parsed, err := template.New("record").Funcs(template.FuncMap{
		"base64": func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) },
		"hex":    func(s string) string { return hex.EncodeToString([]byte(s)) },
		"json": func(v any) (string, error) {
			b, err := json.Marshal(v)
			return string(b), err
		},
	}).Parse(source.String())
	if err != nil {
		return nil, err
	}
	// A misspelled field is found now, not at the first record. Other errors may depend on the data.
	if err := parsed.Execute(io.Discard, templateRecord{}); err != nil {
		if _, rest, found := strings.Cut(err.Error(), "can't evaluate field "); found {
			name, _, _ := strings.Cut(rest, " ")
			return nil, errors.New("there is no field ." + name +
				`: the fields are .Stream, .Shard, .Offset, .Key, .Value, .Headers, .CreateTime, .AppendTime, .Header "NAME" and .Field "PATH"`)
		}
	}
	return &Template{parsed, strings.HasSuffix(source.String(), "\n")}, nil
}

// append executes the template and passes its output through text.
func (t *Template) append(b []byte, stream string, r *sdk.Record, text func(b, data []byte) []byte) ([]byte, error) {
	data := templateRecord{
		Stream: stream, Shard: r.Shard, Offset: r.Offset, Key: string(r.Key), Value: string(r.Value),
		CreateTime: templateTime{r.Time}, AppendTime: templateTime{r.AppendTime},
	}
	for _, h := range r.Headers {
		data.Headers = append(data.Headers, templateHeader{h.Key, string(h.Value)})
	}
	var out bytes.Buffer
	if err := t.parsed.Execute(&out, data); err != nil {
		return b, err
	}
	return text(b, out.Bytes()), nil
}
