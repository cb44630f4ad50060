package push

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

const (
	// The body of an answer that reports a failure is read up to this size and for this time.
	maxAnswer, answerWait = 16 << 10, time.Second
	// maxReason is how many bytes of a failure's description are kept.
	maxReason = 300
	// maxRetryAfter is the longest postponement that a target can ask for.
	maxRetryAfter = 24 * time.Hour
	// refusedWait is how long a job waits after this broker's list has refused its address.
	refusedWait = 10 * time.Second
	// A connection that was unused for minIdle, and then ends within staleWithin and without an answer, was probably
	// closed as idle before the request arrived. The second is longer than a round trip.
	minIdle, staleWithin = 250 * time.Millisecond, 500 * time.Millisecond
)

// result is the outcome of a call, with the way to settle its job.
type result struct {
	queue.Settlement
	status int // Of the answer, or 0 if there was none.
	// busyUntil is the end of the call's timeout if the receiver may still be working on the job. No other call
	// of the job or its key may begin before then.
	busyUntil time.Time
	stale     bool // The request went to a connection that the receiver had closed.
}

// refused reports whether the receiver has said that it cannot take the call now.
func (r *result) refused() bool {
	return r.status == http.StatusTooManyRequests || r.status == http.StatusServiceUnavailable
}

// call sends a job. If ctx ends first, the action is [queue.Release].
func (s *Service) call(ctx context.Context, p *queue.Push, j *job) result {
	if j.purged != nil && j.purged() { // The queue skips it when it comes back.
		return result{Settlement: queue.Settlement{Action: queue.Release}}
	}
	u, _, err := s.opts.Allow.checkURL(p.URL)
	if err != nil {
		return notAllowed(err)
	}
	timeout := time.Duration(p.TimeoutMillis) * time.Millisecond
	timeout = min(timeout, cmp.Or(j.timeout, timeout))
	c := exchange{service: s, push: p, url: u, job: j, timeout: timeout, deadline: time.Now().Add(timeout)}
	r := c.send(ctx, s.transport)
	if !r.stale {
		return r
	}
	r = c.send(ctx, s.unpooled)
	if r.Action != queue.Ack { // The first request may have arrived after all.
		r.busyUntil = c.deadline
	}
	return r
}

func notAllowed(err error) result {
	return result{Settlement: queue.Settlement{Action: queue.Postpone, Duration: refusedWait, Reason: err.Error()}}
}

// exchange is one call of a job.
type exchange struct {
	service  *Service
	push     *queue.Push
	url      *url.URL
	job      *job
	timeout  time.Duration
	deadline time.Time
}

// send makes one request, and follows no redirect.
func (c *exchange) send(ctx context.Context, transport http.RoundTripper) result {
	bounded, cancel := context.WithDeadline(context.WithValue(ctx, deadlineKey{}, c.deadline), c.deadline)
	defer cancel()
	var conn connectionTrace
	request := c.job.request(c.push, c.url, c.service.opts.Now())
	answer, err := transport.RoundTrip(request.WithContext(conn.watch(bounded)))
	if err != nil {
		return c.unanswered(ctx, &conn, err)
	}
	defer func() { _ = answer.Body.Close() }() // It was only read.
	if answer.StatusCode/100 == 2 && !rejects(answer) {
		return c.awaitEnd(ctx, answer)
	}
	defer time.AfterFunc(answerWait, cancel).Stop()
	return c.declined(answer)
}

// awaitEnd reads a successful answer to its end. Some platforms stop a function when its caller hangs up, so an
// answer that is cut off does not show that the work is done.
func (c *exchange) awaitEnd(ctx context.Context, answer *http.Response) result {
	_, err := io.Copy(io.Discard, answer.Body)
	if err == nil {
		return result{Settlement: queue.Settlement{Action: queue.Ack}, status: answer.StatusCode}
	}
	if ctx.Err() != nil {
		return result{Settlement: queue.Settlement{Action: queue.Release}, busyUntil: c.deadline}
	}
	if !time.Now().Before(c.deadline) {
		return c.failure(fmt.Sprintf("HTTP %d, but the answer did not end within %s", answer.StatusCode, c.timeout))
	}
	r := c.failure(fmt.Sprintf("HTTP %d, but the answer was cut off: %s", answer.StatusCode, excerpt(err.Error(), c.push, c.url)))
	r.busyUntil = c.deadline
	return r
}

// rejects reports whether the receiver has said that the job can never succeed.
func rejects(answer *http.Response) bool {
	rejected, _ := strconv.ParseBool(answer.Header.Get("Varve-Reject")) // Any other value means no.
	return rejected
}

// declined judges an answer that does not finish its job.
func (c *exchange) declined(answer *http.Response) result {
	var body []byte
	if answer.StatusCode != http.StatusSwitchingProtocols { // No context would end the read of that body.
		body, _ = io.ReadAll(io.LimitReader(answer.Body, maxAnswer)) // Only the status decides.
	}
	r := c.failure(strings.TrimSuffix(fmt.Sprintf("HTTP %d: %s", answer.StatusCode, excerpt(string(body), c.push, c.url)), ": "))
	r.status = answer.StatusCode
	if rejects(answer) {
		r.Settlement = queue.Settlement{Action: queue.Reject, Reason: r.Reason}
		return r
	}
	r.Unavailable = r.refused() || r.status == http.StatusBadGateway
	if r.status == http.StatusGatewayTimeout { // A proxy has stopped waiting for the function.
		r.busyUntil = c.deadline
	}
	if wait, ok := retryAfter(answer, c.service.opts.Now()); ok {
		r.Action = queue.Postpone
		r.Duration = wait
	}
	return r
}

// unanswered judges a request that has ended without a status.
func (c *exchange) unanswered(ctx context.Context, conn *connectionTrace, err error) result {
	r := c.failure("the call failed: " + excerpt(err.Error(), c.push, c.url))
	switch {
	case ctx.Err() != nil:
		r.Settlement = queue.Settlement{Action: queue.Release}
	case errors.Is(err, errNotAllowed):
		return notAllowed(err)
	case !time.Now().Before(c.deadline):
		c.service.transport.CloseIdleConnections() // If they are silent too, each would cost a job one of its attempts.
		r.Reason = fmt.Sprintf("no answer within %s", c.timeout)
	default:
		r.stale = conn.wasStale()
	}
	if conn.obtained.IsZero() {
		r.Unavailable = true
		r.Unreachable = true
	} else {
		r.busyUntil = c.deadline
	}
	return r
}

func (c *exchange) failure(reason string) result {
	return result{Settlement: queue.Settlement{Action: queue.Nack, Duration: backoff(c.job.receipt.Attempt), UseBackoff: queue.On, Reason: reason}}
}

// connectionTrace records what became of the connection of a request.
type connectionTrace struct {
	obtained time.Time // It is zero if there was none, so that nothing was sent.
	idle     time.Duration
	answered atomic.Bool // Another goroutine of the transport sets it.
}

func (t *connectionTrace) watch(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { t.obtained = time.Time{} }, // The transport tries again only if it has written nothing.
		GotConn: func(info httptrace.GotConnInfo) {
			t.obtained = time.Now()
			t.idle = info.IdleTime
		},
		GotFirstResponseByte: func() { t.answered.Store(true) },
	})
}

func (t *connectionTrace) wasStale() bool {
	return t.idle >= minIdle && !t.answered.Load() && time.Since(t.obtained) < staleWithin
}

// request signs the message.
func (m message) request(p *queue.Push, u *url.URL, now time.Time) *http.Request {
	id, timestamp := m.header.Get("Webhook-Id"), strconv.FormatInt(now.Unix(), 10)
	signature := sign(p.Secret, id, timestamp, m.body)
	if meta.MicrosOf(now) < p.OverlapEnd {
		signature += " " + sign(p.Previous, id, timestamp, m.body)
	}
	setOwnHeaders(m.header, p)
	m.header.Set("Webhook-Timestamp", timestamp)
	m.header.Set("Webhook-Signature", signature)
	if u.User != nil {
		m.header.Set("Authorization", "Basic "+credentials(u.User))
	}
	r := &http.Request{Method: http.MethodPost, URL: u, Header: m.header, ContentLength: int64(len(m.body))}
	if len(m.body) > 0 {
		r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(m.body)), nil }
		r.Body, _ = r.GetBody()
	}
	return r
}

func credentials(user *url.Userinfo) string {
	password, _ := user.Password()
	return base64.StdEncoding.EncodeToString([]byte(user.Username() + ":" + password))
}

// backoff is the delay after an attempt in a queue that sets none. A single job does not make its queue probe, so its
// attempts must outlast an outage. By default they last about an hour.
func backoff(attempt uint16) time.Duration {
	delays := [...]time.Duration{time.Second, 10 * time.Second, time.Minute, 10 * time.Minute}
	d := delays[min(int(attempt), len(delays))-1]
	return d + rand.N(d/4)
}

func retryAfter(answer *http.Response, now time.Time) (wait time.Duration, ok bool) {
	text := answer.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		wait = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(text); err == nil {
		wait = at.Sub(now)
	} else {
		return 0, false
	}
	return min(max(wait, time.Second), maxRetryAfter), answer.StatusCode == http.StatusTooManyRequests || answer.StatusCode == http.StatusServiceUnavailable
}

// minPathToken is the length from which one segment of a path is taken for a token, and not for a word.
const minPathToken = 16

// excerpt returns the start of a target's text as one printable line. Error pages often quote the request, so it
// removes what is confidential.
func excerpt(text string, p *queue.Push, u *url.URL) string {
	password, _ := u.User.Password()
	hidden := []string{p.Secret, p.Previous, u.RawQuery, credentials(u.User), password, u.User.Username(), u.Path, u.EscapedPath()}
	for segment := range strings.SplitSeq(u.Path, "/") {
		if len(segment) >= minPathToken {
			hidden = append(hidden, segment)
		}
	}
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		value := pair[strings.IndexByte(pair, '=')+1:] // A token may have no name.
		decoded, _ := url.QueryUnescape(value)
		hidden = append(hidden, value, decoded)
	}
	for _, value := range ownHeaders(p) {
		// A page may quote only a part of the value, or escape its punctuation.
		hidden = append(hidden, value)
		hidden = append(hidden, strings.Fields(value)...)
		hidden = append(hidden, strings.FieldsFunc(value, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })...)
	}
	slices.SortFunc(hidden, func(a, b string) int { return len(b) - len(a) }) // One may be a part of another.
	for _, secret := range hidden {
		if len(secret) > 4 { // Shorter ones would match ordinary words and numbers.
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	text = strings.ToValidUTF8(text[:min(len(text), maxReason)], "?")
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
}
