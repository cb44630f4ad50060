package http

import (
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// The headers, spelled as net/http stores them.
const (
	headerNextOffset  = "Stream-Next-Offset"
	headerUpToDate    = "Stream-Up-To-Date"
	headerClosed      = "Stream-Closed"
	headerCursor      = "Stream-Cursor"
	headerSeq         = "Stream-Seq"
	headerTTL         = "Stream-Ttl"
	headerExpiresAt   = "Stream-Expires-At"
	headerSSEEncoding = "Stream-Sse-Data-Encoding"

	headerProducerID    = "Producer-Id"
	headerProducerEpoch = "Producer-Epoch"
	headerProducerSeq   = "Producer-Seq"
	headerExpectedSeq   = "Producer-Expected-Seq"
	headerReceivedSeq   = "Producer-Received-Seq"

	// These are not part of the protocol.
	headerAck            = "Varve-Ack"
	headerKey            = "Varve-Key"
	headerDelay          = "Varve-Delay"
	headerDeliverAt      = "Varve-Deliver-At"
	headerExpectedOffset = "Varve-Expected-Offset"
	headerFenceToken     = "Varve-Fence-Token"
)

const (
	typeBytes = "application/octet-stream"
	typeJSON  = "application/json"
)

// ResponseHeaders returns the headers that a page of another origin must be allowed to read.
func ResponseHeaders() []string {
	return []string{
		headerNextOffset, headerUpToDate, headerClosed, headerCursor, headerTTL, headerExpiresAt, headerSSEEncoding,
		headerProducerEpoch, headerProducerSeq, headerExpectedSeq, headerReceivedSeq, "ETag", "Location",
	}
}

// parseNumber accepts decimal digits without a sign or leading zeros.
func parseNumber(what, text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n > maxNumber || len(text) > 1 && text[0] == '0' {
		return 0, invalid("%s %.40q is not valid: use an integer from 0 to %d, without a sign or leading zeros", what, text, uint64(maxNumber))
	}
	return n, nil
}

// mediaType returns a content type without its parameters, in lower case.
func mediaType(contentType string) string {
	kind, _, _ := strings.Cut(contentType, ";")
	return strings.ToLower(strings.TrimSpace(kind))
}

func checkContentType(contentType string) error {
	if kind, _, err := mime.ParseMediaType(contentType); err != nil || !strings.Contains(kind, "/") {
		return invalid("Content-Type %.100q is not valid: use a type such as application/json or text/plain", contentType)
	}
	return nil
}

// single returns the value of a header that may appear once, and whether it is present. Repeated
// values are joined as a proxy would join them, so that a parser refuses them.
func single(h http.Header, name string) (string, bool) {
	values := h[name]
	return strings.Join(values, ", "), len(values) > 0
}

// first is [http.Header.Get] for a name that is spelled as net/http stores it, which saves checking that.
func first(h http.Header, name string) string {
	if values := h[name]; len(values) > 0 {
		return values[0]
	}
	return ""
}

func wantsClosed(h http.Header) bool { return strings.EqualFold(first(h, headerClosed), "true") }

// createHeaders is what the headers of a PUT request ask for.
type createHeaders struct {
	contentType string
	ttl         time.Duration
	expiresAt   meta.Micros
	closed      bool
}

func parseCreateHeaders(h http.Header) (c createHeaders, err error) {
	for _, name := range [...]string{"Stream-Forked-From", "Stream-Fork-Offset", "Stream-Fork-Sub-Offset"} {
		if len(h[name]) > 0 { // The status is not 501, which the protocol's clients retry without end.
			return c, invalid("forks are not supported: remove the header %s, and copy the records to a new stream", name)
		}
	}
	c.closed = wantsClosed(h)
	if c.contentType = h.Get("Content-Type"); c.contentType == "" {
		c.contentType = typeBytes
	} else if err := checkContentType(c.contentType); err != nil {
		return c, err
	}
	ttl, hasTTL := single(h, headerTTL)
	deadline, hasDeadline := single(h, headerExpiresAt)
	switch {
	case hasTTL && hasDeadline:
		return c, invalid("both Stream-TTL and %s are set: send one of them", headerExpiresAt)
	case hasTTL:
		seconds, err := parseNumber("Stream-TTL", ttl)
		if limit := uint64(maxTTL / time.Second); err != nil || seconds > limit {
			return c, invalid("Stream-TTL %.40q is not valid: use 0 to %d seconds, without a sign or leading zeros", ttl, limit)
		}
		c.ttl = max(time.Duration(seconds)*time.Second, time.Millisecond) // Zero would mean no TTL.
	case hasDeadline:
		at, err := time.Parse(time.RFC3339, deadline)
		if err != nil || at.Unix() <= 0 {
			return c, invalid("%s %.60q is not valid: use a time after 1970 in the form 2030-01-31T12:00:00Z", headerExpiresAt, deadline)
		}
		c.expiresAt = meta.MicrosOf(at)
	}
	return c, nil
}

// appendHeaders is what the headers of a POST request ask for.
type appendHeaders struct {
	contentType string
	close       bool
	writer      *recordapi.Writer
	streamSeq   string
	ack         recordapi.Ack
	key         []byte
	expected    *position
	fenceToken  *string
}

func parseAppendHeaders(h http.Header) (a appendHeaders, err error) {
	a = appendHeaders{contentType: first(h, "Content-Type"), close: wantsClosed(h)}
	if a.writer, err = parseWriter(h); err != nil {
		return a, err
	}
	var hasSeq bool
	if a.streamSeq, hasSeq = single(h, headerSeq); hasSeq && a.streamSeq == "" {
		return a, invalid("%s is empty: give it a value, or omit it", headerSeq)
	}
	switch ack, ok := single(h, headerAck); {
	case ack == "archive":
		a.ack = recordapi.AckArchive
	case ok && ack != "quorum":
		return a, invalid("%s %.20q is not valid: use quorum or archive", headerAck, ack)
	}
	if key, ok := single(h, headerKey); ok {
		a.key = []byte(key)
	}
	if token, ok := single(h, headerFenceToken); ok {
		a.fenceToken = new(token)
	}
	if text, ok := single(h, headerExpectedOffset); ok {
		expected, err := parsePosition(headerExpectedOffset, text)
		if err != nil {
			return a, err
		}
		a.expected = &expected
	}
	return a, nil
}

// delayHeaders returns the record headers that a request asks for. The append validates their values.
func delayHeaders(h http.Header) (headers []batch.Header, bytes int) {
	for _, name := range [...]string{headerDelay, headerDeliverAt} {
		if value, ok := single(h, name); ok {
			headers = append(headers, batch.Header{Key: strings.ToLower(name), Value: []byte(value)})
			bytes += len(name) + len(value)
		}
	}
	return headers, bytes
}

// parseWriter returns nil if there are no producer headers.
func parseWriter(h http.Header) (_ *recordapi.Writer, err error) {
	id, hasID := single(h, headerProducerID)
	epoch, hasEpoch := single(h, headerProducerEpoch)
	seq, hasSeq := single(h, headerProducerSeq)
	if !hasID && !hasEpoch && !hasSeq {
		return nil, nil
	}
	if id == "" || !hasEpoch || !hasSeq {
		return nil, invalid("the producer headers are incomplete: send %s, %s and %s together, each with a value", headerProducerID, headerProducerEpoch, headerProducerSeq)
	}
	w := &recordapi.Writer{ID: id}
	if w.Epoch, err = parseNumber(headerProducerEpoch, epoch); err != nil {
		return nil, err
	}
	if w.Seq, err = parseNumber(headerProducerSeq, seq); err != nil {
		return nil, err
	}
	return w, nil
}

func setNumber(h http.Header, name string, n uint64) { h[name] = []string{strconv.FormatUint(n, 10)} }

// matchesETag reports whether an If-None-Match header names a tag.
func matchesETag(h http.Header, tag string) bool {
	list, _ := single(h, "If-None-Match")
	for given := range strings.SplitSeq(list, ",") {
		if given = strings.TrimSpace(given); given == "*" || strings.TrimPrefix(given, "W/") == tag {
			return true
		}
	}
	return false
}
