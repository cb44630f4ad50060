package rest

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// follow answers a GET request with server-sent events.
func (x *exchange) follow() error {
	resumed := x.r.Header.Get("Last-Event-Id")
	offset := cmp.Or(resumed, x.query.offset)
	if offset == "" {
		return missingOffset()
	}
	r := &reader{x: x}
	defer r.close()
	c, err := onOwnStack(func() (*chunk, error) { return r.open(offset, true) })
	if r.contentType != "" && r.source.format == formatBinary {
		x.w.Header().Set(headerSSEEncoding, "base64")
	}
	if err != nil {
		return err
	}
	if resumed != "" && c.closed && c.records == 0 { // This stops an EventSource.
		x.setEnd(c.next, true)
		x.w.Header().Set("Cache-Control", "no-store")
		x.w.WriteHeader(http.StatusNoContent)
		return nil
	}
	setSSEHeaders(x.w.Header())
	x.streaming, x.incarnation = true, &r.source.id.Incarnation
	return x.sendEvents(r, c)
}

// sendEvents sends a chunk and those that follow it. A client that has gone or stalled is no error.
func (x *exchange) sendEvents(r *reader, c *chunk) (err error) {
	out := x.newOutput()
	defer out.close()
	idle := time.NewTicker(heartbeat)
	defer idle.Stop()
	cursor := nextCursor(x.query.cursor, time.Now())
	var control []byte
	for {
		if c == nil {
			err = out.write(true, []byte(":\n\n"))
		} else {
			cursor = max(cursor, currentCursor(c.added))
			control = appendControlEvent(control[:0], c, cursor)
			err = out.write(!c.followed.Load(), c.data, control)
		}
		if err != nil || c != nil && c.closed {
			return nil
		}
		if c, err = r.next(idle.C); x.r.Context().Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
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
