package http

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// controlBytes is enough for any control event.
const controlBytes = 224

// eventStream is a response of server-sent events.
type eventStream struct {
	reader
	out     *output // Nil until the response begins.
	cursor  uint64
	control []byte // The memory for control events.
	over    bool   // The stream is closed, or the client has gone or stalled.
}

// follow answers a GET request with server-sent events.
func (x *exchange) follow() error {
	s := &eventStream{reader: reader{x: x}, cursor: nextCursor(x.query.cursor, time.Now())}
	defer s.close()
	if err := onOwnStack(s.begin); err != nil {
		return err
	}
	idle := time.NewTicker(heartbeat)
	defer idle.Stop()
	for !s.over {
		switch c, err := s.next(idle.C); {
		case err != nil:
			return err
		case c == nil:
			s.over = s.out.write(true, []byte(":\n\n")) != nil
		default:
			s.send(c)
		}
	}
	return nil
}

// begin checks the request, and sends the headers and the first chunk.
func (s *eventStream) begin() error {
	x, h := s.x, s.x.w.Header()
	resumed := x.r.Header.Get("Last-Event-Id")
	offset := cmp.Or(resumed, x.query.offset)
	if offset == "" {
		return missingOffset()
	}
	if err := x.server.api.AdmitSession(x.r.Context()); err != nil {
		return err
	}
	c, err := s.open(offset, true, true)
	if s.contentType != "" && s.source.format == formatBinary {
		h.Set(headerSSEEncoding, "base64")
	}
	if err != nil {
		return err
	}
	if resumed != "" && c.closed && c.records == 0 { // This stops an EventSource.
		x.setEnd(c.next, true)
		h.Set("Cache-Control", "no-store")
		x.w.WriteHeader(http.StatusNoContent)
		s.over = true
		return nil
	}
	setSSEHeaders(h)
	x.streaming, x.incarnation, s.out = true, &s.source.id.Incarnation, x.newOutput()
	s.control = make([]byte, 0, controlBytes)
	s.send(c)
	return nil
}

// send writes the events of a chunk. It flushes them unless the next chunk is ready.
func (s *eventStream) send(c *chunk) {
	s.cursor = max(s.cursor, currentCursor(c.added))
	s.control = appendControlEvent(s.control[:0], c, s.cursor)
	s.over = s.out.write(!c.followed.Load(), c.data, s.control) != nil || c.closed
}

func (s *eventStream) close() {
	if s.out != nil {
		s.out.close()
	}
	s.reader.close()
}

func setSSEHeaders(h http.Header) {
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "private, no-cache, no-store")
	h.Set("X-Accel-Buffering", "no") // Otherwise nginx holds events back.
}

// appendControlEvent appends the event that follows a chunk's data. It is the only part that differs
// between readers, because each has its own cursor.
func appendControlEvent(b []byte, c *chunk, cursor uint64) []byte {
	b = append(append(b, "event: control\ndata:{\"streamNextOffset\":\""...), c.nextText...)
	if c.closed {
		b = append(b, `","streamClosed":true`...)
	} else {
		b = append(strconv.AppendUint(append(b, `","streamCursor":"`...), cursor, 10), '"')
	}
	if c.upToDate {
		b = append(b, `,"upToDate":true`...)
	}
	return append(append(append(b, "}\nid: "...), c.nextText...), "\n\n"...)
}

// lastEvent returns the end of an event stream that has failed: the reason as a comment, and when
// to reconnect.
func (r response) lastEvent() []byte {
	return fmt.Appendf(nil, ": %s\nretry: %d\n\n", strings.Join(strings.Fields(r.message), " "), 1000*r.retrySeconds())
}
