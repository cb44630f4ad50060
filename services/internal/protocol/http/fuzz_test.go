package http

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// checkRefusal checks that a parser's error is a short response with status 400.
func checkRefusal(t *testing.T, err error) {
	t.Helper()
	if r := responseTo(err, http.MethodPost, false); r.status != http.StatusBadRequest || len(r.message) > 1200 {
		t.Errorf("status %d with %d bytes, want a short 400: %v", r.status, len(r.message), err)
	}
}

func FuzzPosition(f *testing.F) {
	f.Add("0006400000000000_0001_0000000100000001_000000000000002a", uint64(1), uint64(2), uint64(3))
	f.Add("0006400000000000_0001_0000000100000001_000000000000002A", uint64(1<<63), uint64(0), uint64(1<<40))
	f.Add("0000000000000000_0000_0000000000000000_0000000000000000", uint64(0), uint64(15), uint64(15))
	f.Add("0006400000000000,0001_0000000100000001_ffffffffffffffff", uint64(9), uint64(9), uint64(9))
	f.Fuzz(func(t *testing.T, text string, incarnation, lineage, offset uint64) {
		if p, err := parsePosition("offset", text); err != nil {
			checkRefusal(t, err)
		} else if p.String() != text || p.incarnation == 0 {
			t.Errorf("%q was accepted as %+v", text, p)
		}
		p := position{meta.Incarnation(max(incarnation, 1)), uint32(offset % meta.ShardLimit), meta.Lineage(lineage >> 1), meta.Offset(offset) % meta.MaxOffset}
		if got, err := parsePosition("offset", p.String()); err != nil || got != p {
			t.Errorf("%+v came back as %+v, %v", p, got, err)
		}
		for _, later := range []position{{p.incarnation, p.shard, p.lineage, p.offset + 1}, {p.incarnation, p.shard, p.lineage + 1, 0}} {
			if later.String() <= p.String() {
				t.Errorf("%s does not sort after %s", later, p)
			}
		}
	})
}

func FuzzHeaders(f *testing.F) {
	f.Add("Producer-Id: p\nProducer-Epoch: 0\nProducer-Seq: 9007199254740991\nStream-Seq: a\nVarve-Ack: archive")
	f.Add("Producer-Id: p\nProducer-Epoch: 1\nProducer-Epoch: 2\nProducer-Seq: 01\nStream-TTL: 0")
	f.Add("Content-Type: text/plain; charset=\"a\nStream-Closed: TRUE\nVarve-Expected-Offset: -1")
	f.Add("Stream-Expires-At: 9999-12-31T23:59:59.999999999-23:59")
	f.Add("Stream-TTL: 18446744073709551615")
	f.Fuzz(func(t *testing.T, lines string) {
		h := http.Header{}
		for line := range strings.SplitSeq(lines, "\n") {
			name, value, _ := strings.Cut(line, ": ")
			h.Add(name, value)
		}
		if c, err := parseCreateHeaders(h); err != nil {
			checkRefusal(t, err)
		} else if c.contentType == "" || c.ttl < 0 || c.ttl > maxTTL || (c.ttl > 0) != (h[headerTTL] != nil) || (c.expiresAt > 0) != (h[headerExpiresAt] != nil) {
			t.Errorf("%v was accepted as %+v", h, c)
		}
		a, err := parseAppendHeaders(h)
		if err != nil {
			checkRefusal(t, err)
		} else if w := a.writer; w != nil && (w.ID == "" || strconv.FormatUint(w.Epoch, 10) != h.Get(headerProducerEpoch) || strconv.FormatUint(w.Seq, 10) != h.Get(headerProducerSeq)) {
			t.Errorf("%v was accepted as %+v", h, w)
		}
	})
}

func FuzzQuery(f *testing.F) {
	f.Add("offset=-1&live=sse&cursor=12&shard=255&format=records")
	f.Add("offset=a&offset=b")
	f.Add("shard=256;x=%zz")
	f.Fuzz(func(t *testing.T, raw string) {
		const secret = "a-secret-token"
		q, err := parseQuery(raw + "&token=" + secret)
		if err != nil {
			if checkRefusal(t, err); strings.Contains(err.Error(), secret) && !strings.Contains(raw, secret) {
				t.Errorf("the error %q holds the token", err)
			}
		} else if q.token != secret || q.shard != nil && *q.shard >= meta.ShardLimit || q.cursor > maxNumber {
			t.Errorf("%q was accepted as %+v", raw, q)
		}
	})
}

// The elements must be those that encoding/json finds.
func FuzzMessages(f *testing.F) {
	for _, seed := range []string{`[]`, ` [ ] `, `7`, `"[1,2]"`, `[[1,2],{"a":[",","\"]\\"]} , null ]`, "{\"a\":1,\n\"b\":2}\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if !isJSON(body) {
			checkRefusal(t, invalidJSON(body))
			return
		}
		want := []json.RawMessage{bytes.TrimSpace(body)}
		if want[0][0] == '[' {
			if want = nil; json.Unmarshal(body, &want) != nil {
				t.Fatalf("%q is not an array", body)
			}
		}
		got := slices.Collect(messages(body))
		if !slices.EqualFunc(got, want, func(a []byte, b json.RawMessage) bool { return bytes.Equal(a, b) }) {
			t.Errorf("messages of %q = %q, want %q", body, got, want)
		}
	})
}

// No value may add a field to an event or break a JSON response.
func FuzzEncode(f *testing.F) {
	f.Add([]byte(" a\r\n\r\nevent: control\rid: 7\n\n b\r"))
	f.Add([]byte("\"\xff"))
	f.Fuzz(func(t *testing.T, value []byte) {
		var r recordapi.Record
		r.Key, r.Value = value, value
		for _, format := range []format{formatJSON, formatRecords} {
			var elements []json.RawMessage
			body := format.encode(new(batch.Pool), 0, []recordapi.Record{r, r})
			if err := json.Unmarshal(body, &elements); (err != nil || len(elements) != 2) && len(value) < 10_000 { // Deeper arrays are too deep for Unmarshal.
				t.Errorf("%q is not an array of two values", body)
			}
		}
		event := string(formatText.dataEvent(value, "ID"))
		lines := strings.Split(strings.TrimSuffix(strings.TrimPrefix(event, "event: data\n"), "\nid: ID\n\n"), "\n")
		for i, line := range lines {
			data, ok := strings.CutPrefix(line, "data:")
			if !ok || strings.Contains(line, "\r") {
				t.Fatalf("the event %q has the line %q", event, line)
			}
			lines[i] = strings.TrimPrefix(data, " ")
		}
		if got, want := strings.Join(lines, "\n"), strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(value)); got != want {
			t.Errorf("the event holds %q, want %q", got, want)
		}
	})
}
