package link

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"time"
)

const (
	protocol      = "varve-link/1"
	silenceHeader = "Varve-Silence-Ms"

	leastSilence, mostSilence = 100 * time.Millisecond, 5 * time.Minute
)

// ErrRefused says that the server, or what stands before it, answers but makes no link.
var ErrRefused = errors.New("the connection was not upgraded")

// Dial makes a link to a URL with a transport that speaks HTTP/1.1. Ctx bounds the dialling
// alone. Either side hangs up after so long a silence, which is kept between 100 ms and
// 5 min. Errors are [ErrRefused], or the transport's.
func Dial(ctx context.Context, t *http.Transport, url string, silence time.Duration) (*Conn, error) {
	return DialWith(ctx, t, url, silence)
}

// DialWith is [Dial] for a round tripper that wraps such a transport.
func DialWith(ctx context.Context, t http.RoundTripper, url string, silence time.Duration) (*Conn, error) {
	silence = min(max(silence, leastSilence), mostSilence)
	var conn net.Conn
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { conn = got.Conn }})
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {protocol}, silenceHeader: {fmt.Sprint(silence.Milliseconds())}}
	answer, err := t.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	// The transport hands the connection over for a 101 with both headers, as a body that can be written.
	if _, switched := answer.Body.(io.Writer); !switched || answer.Header.Get("Upgrade") != protocol {
		_ = answer.Body.Close()
		return nil, fmt.Errorf("%w: %s answers %s", ErrRefused, url, answer.Status)
	}
	return newConn(context.Background(), conn, answer.Body, silence, 0), nil
}

// Accept makes a link of a request. It ends with the request's context, or when one write
// takes longer than patience; 0 is for ever. After an error the request has been answered.
func Accept(w http.ResponseWriter, r *http.Request, patience time.Duration) (*Conn, error) {
	ms, _ := strconv.ParseUint(r.Header.Get(silenceHeader), 10, 32) // what is no number is out of range
	silence := time.Duration(ms) * time.Millisecond
	if r.ProtoMajor != 1 || r.ContentLength != 0 || r.Header.Get("Upgrade") != protocol || silence < leastSilence || silence > mostSilence {
		err := fmt.Errorf("%w: the upgrade requires HTTP/1.1, no body, \"Upgrade: %s\" and a %s of %d to %d",
			ErrRefused, protocol, silenceHeader, leastSilence.Milliseconds(), mostSilence.Milliseconds())
		http.Error(w, err.Error(), http.StatusBadRequest)
		return nil, err
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return nil, err
	}
	_ = conn.SetWriteDeadline(time.Now().Add(silence)) // the write tells
	head := bytes.NewBufferString("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + protocol + "\r\n")
	_ = w.Header().Write(head) // a buffer takes everything
	head.WriteString("\r\n")
	_, err = head.WriteTo(conn)
	if err = errors.Join(err, conn.SetWriteDeadline(time.Time{})); err != nil {
		_ = conn.Close()
		return nil, err
	}
	early, _ := buffered.Peek(buffered.Reader.Buffered())
	return newConn(r.Context(), conn, io.MultiReader(bytes.NewReader(early), conn), silence, patience), nil
}

// Unreachable reports whether an error of [Dial] says that nobody answered. After any other
// a Connect call is worth a try: what listens there may speak HTTP/2 alone.
func Unreachable(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}
