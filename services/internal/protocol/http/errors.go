package http

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
)

// refusal is an error that this package decides on. The request had no effect.
type refusal struct {
	status  int
	message string
}

func (r *refusal) Error() string { return r.message }

// Unwrap makes package api classify a refusal as the client's mistake.
func (r *refusal) Unwrap() error { return meta.ErrInvalid }

func refuse(status int, format string, args ...any) error {
	return &refusal{status, fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error { return refuse(http.StatusBadRequest, format, args...) }

// statusOfClass returns the status of a class, unless the details of a failure say otherwise.
func statusOfClass(c api.Class) int {
	switch c {
	case api.ClassInvalid, api.ClassOutOfRange:
		return http.StatusBadRequest
	case api.ClassUnauthenticated:
		return http.StatusUnauthorized
	case api.ClassDenied:
		return http.StatusForbidden
	case api.ClassNotFound:
		return http.StatusNotFound
	case api.ClassDeleted, api.ClassRewound:
		return http.StatusGone
	case api.ClassExists, api.ClassClosed, api.ClassWriterRefused:
		return http.StatusConflict
	case api.ClassConditionFailed, api.ClassFenceToken:
		return http.StatusPreconditionFailed
	case api.ClassThrottled, api.ClassExhausted:
		return http.StatusTooManyRequests
	case api.ClassFeatureLacking:
		return http.StatusNotImplemented
	case api.ClassNotLeader, api.ClassNoQuorum, api.ClassUnavailable, api.ClassTimeout, api.ClassCanceled, api.ClassConflict, api.ClassIncompatible:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError // The other classes belong to operations that this protocol lacks.
}

// response is how an error is shown to the client.
type response struct {
	status     int
	message    string
	retryAfter time.Duration
}

// responseTo describes an error. hasOffset says whether the request named an offset.
func responseTo(err error, method string, hasOffset bool) response {
	f := api.Classify(err)
	r := response{statusOfClass(f.Class), f.Message, f.RetryAfter}
	switch d := f.Details.(type) {
	case *meta.OffsetOutOfRange:
		if d.Asked < d.Start {
			r.status, r.message = http.StatusGone, "the records at this offset were trimmed or have expired: read from offset -1 to get the oldest that remain"
		}
	case *meta.WriterRefused:
		switch d.Reason {
		case meta.WriterStaleEpoch:
			r.status = http.StatusForbidden
		case meta.WriterEpochStart:
			r.status = http.StatusBadRequest
		}
	}
	own, isOwn := errors.AsType[*refusal](err)
	switch {
	case isOwn:
		r.status = own.status
	case errors.Is(err, batch.ErrTooLarge) && method != http.MethodGet:
		r.status = http.StatusRequestEntityTooLarge
	case f.Class == api.ClassRewound:
		r.message = "the stream was restored or has lost records, and this offset is no longer part of it: read again from an earlier offset, or from -1"
	case f.Class == api.ClassDeleted && hasOffset:
		r.message = "the offset belongs to a stream that was deleted: read from offset -1 to get the stream that has the name now, if there is one"
	case f.Class == api.ClassDeleted || f.Class == api.ClassNotFound:
		r.status = http.StatusNotFound
		if method == http.MethodPost {
			r.message += "; create the stream with PUT"
		}
	case r.status == http.StatusServiceUnavailable && f.MayHaveApplied && method != http.MethodGet && method != http.MethodHead:
		r.status = http.StatusGatewayTimeout
		r.message += "; the request may have been applied, and an append is safe to repeat only with producer headers"
	}
	return r
}

func (r response) temporary() bool {
	return r.status == http.StatusTooManyRequests || r.status == http.StatusServiceUnavailable || r.status == http.StatusGatewayTimeout
}

// retrySeconds returns how long the client should wait: at least a second.
func (r response) retrySeconds() uint64 {
	return uint64(max(1, (r.retryAfter+time.Second-1)/time.Second))
}

// write sends the response. Any status but 200 stops an EventSource for good, so a temporary failure
// of an SSE request is an empty event stream.
func (r response) write(w http.ResponseWriter, sse bool) {
	h := w.Header()
	if r.temporary() {
		setNumber(h, "Retry-After", r.retrySeconds())
		if sse {
			setSSEHeaders(h)
			_, _ = w.Write(r.lastEvent()) // It fails only if the client has gone.
			return
		}
	}
	if r.status == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", `Bearer realm="varve"`)
	}
	h.Set("Cache-Control", "no-store") // Caches may keep 404 and 410 otherwise.
	http.Error(w, r.message, r.status)
}

// fail reports an error to the client, and returns the status that stands for it.
func (x *exchange) fail(err error) int {
	r := responseTo(err, x.r.Method, x.incarnation != nil)
	if r.status == http.StatusInternalServerError {
		x.server.opts.Logger.Error("an HTTP request failed", "method", x.r.Method, "error", err)
		r.message = "the server failed to serve the request: see its log"
	}
	if x.streaming { // The client reconnects, and gets the status then.
		out := x.newOutput()
		defer out.close()
		_ = out.write(true, r.lastEvent()) // It fails only if the client has gone.
		return r.status
	}
	if x.release == nil && x.r.ProtoMajor == 1 && x.r.ContentLength != 0 {
		// The server discards the body, and must not wait long for a caller who is not known.
		_ = http.NewResponseController(x.w).SetReadDeadline(time.Now().Add(revokedGrace))
	}
	r.write(x.w, x.r.Method == http.MethodGet && x.query.read == opSSE)
	return r.status
}

// Refuse answers a request with an error of the server as a whole, such as that it is starting. It
// reports false and does nothing if the request is not for a [Server].
func Refuse(w http.ResponseWriter, r *http.Request, err error) bool {
	if !Serves(r) {
		return false
	}
	q, _ := parseQuery(r.URL.RawQuery) // The next attempt is told about a bad query.
	responseTo(err, r.Method, false).write(w, r.Method == http.MethodGet && q.read == opSSE)
	return true
}
