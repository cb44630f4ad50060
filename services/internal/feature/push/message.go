package push

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// The longest encodings of a key and of a record's headers. Many servers refuse more than 8 KiB of headers.
const maxKey, maxHeaders = 2 << 10, 4 << 10

// message is the request for a job, before it is signed. It shares no memory with the page of its record.
type message struct {
	header http.Header
	body   []byte
}

func newMessage(q queue.Ref, d *queue.Delivery) message {
	h := http.Header{
		"Webhook-Id": {d.ID}, "User-Agent": {"varve"}, "Content-Type": {contentType(d.Value)},
		"Varve-Stream": {escape(q.Stream.String())}, "Varve-Group": {escape(q.Group)}, "Varve-Shard": {strconv.Itoa(int(d.Shard))},
		"Varve-Offset": {strconv.FormatInt(d.Offset, 10)}, "Varve-Attempt": {strconv.Itoa(int(d.Receipt.Attempt))},
	}
	if key := escape(string(d.Key)); len(key) > maxKey {
		h.Add("Varve-Omitted", "key")
	} else if key != "" {
		h.Set("Varve-Key", key)
	}
	pairs := encodeHeaders(d.Headers)
	if len(pairs) > 0 {
		h.Set("Varve-Headers", strings.Join(pairs, "&"))
	}
	if len(pairs) < len(d.Headers) {
		h.Add("Varve-Omitted", "headers")
	}
	passTrace(h, d.Headers)
	return message{h, bytes.Clone(d.Value)}
}

// The headers of W3C Trace Context. Other values are not passed on, because they may not be valid in HTTP.
var (
	traceParent = regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$`)
	traceState  = regexp.MustCompile(`^[ -~]{1,512}$`)
)

// passTrace lets the receiver continue the trace of a record's producer.
func passTrace(to http.Header, headers []batch.Header) {
	var parent, state []byte
	for _, h := range headers {
		if strings.EqualFold(h.Key, "traceparent") {
			parent = h.Value
		} else if strings.EqualFold(h.Key, "tracestate") {
			state = h.Value
		}
	}
	if !traceParent.Match(parent) {
		return
	}
	to.Set("Traceparent", string(parent))
	if traceState.Match(state) {
		to.Set("Tracestate", string(state))
	}
}

// encodeHeaders returns the headers that fit. Those that a feed has added come first, so that no others displace them.
func encodeHeaders(headers []batch.Header) (pairs []string) {
	space := maxHeaders
	for _, ofFeed := range [...]bool{true, false} {
		for _, h := range headers {
			if strings.HasPrefix(h.Key, "varve-source-") != ofFeed || len(h.Key)+len(h.Value) >= space {
				continue
			}
			if pair := escape(h.Key) + "=" + escape(string(h.Value)); len(pair) < space {
				pairs, space = append(pairs, pair), space-len(pair)-1
			}
		}
	}
	return pairs
}

// escape percent-encodes all bytes but letters, digits and "-_.~/".
func escape(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(url.QueryEscape(text), "+", "%20"), "%2F", "/")
}

func contentType(value []byte) string {
	switch text := bytes.TrimSpace(value); {
	case !utf8.Valid(value) || bytes.IndexByte(value, 0) >= 0:
		return "application/octet-stream"
	case len(text) > 0 && (text[0] == '{' || text[0] == '[') && json.Valid(value):
		return "application/json"
	}
	return "text/plain; charset=utf-8"
}
