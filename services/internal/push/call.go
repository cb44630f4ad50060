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
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/queue"
)

const (
	// An answer's body is read up to this size and for this time. The connection is then closed.
	maxAnswer, answerWait = 16 << 10, time.Second
	// maxReason is how many bytes of a failure's description are kept.
	maxReason = 300
	// maxRetryAfter is the longest postponement that a target can ask for.
	maxRetryAfter = 24 * time.Hour
	// refusedWait is how long a job waits after this broker's list has refused its address.
	refusedWait = 10 * time.Second
)

// call sends a job, and returns how to settle it. If ctx ends first, the job is given back.
func (s *Service) call(ctx context.Context, p *queue.Push, j *job) queue.Settlement {
	u, _, err := s.opts.Allow.checkURL(p.URL)
	if err != nil {
		return queue.Settlement{Action: queue.Postpone, Duration: refusedWait, Reason: err.Error()}
	}
	timeout := time.Duration(p.TimeoutMillis) * time.Millisecond
	timeout = min(timeout, cmp.Or(j.timeout, timeout))
	deadline := time.Now().Add(timeout)
	bounded, cancel := context.WithDeadline(context.WithValue(ctx, deadlineKey{}, deadline), deadline)
	defer cancel()
	answer, err := s.transport.RoundTrip(j.request(p, u, s.opts.Now()).WithContext(bounded)) // It follows no redirect.
	how := queue.Settlement{Action: queue.Nack, Duration: backoff(j.receipt.Attempt), UseBackoff: queue.On}
	switch {
	case err == nil:
		defer time.AfterFunc(answerWait, cancel).Stop()
		var body []byte
		if answer.StatusCode != http.StatusSwitchingProtocols { // No context would end the read of that body.
			body, _ = io.ReadAll(io.LimitReader(answer.Body, maxAnswer)) // Only the status decides.
		}
		_ = answer.Body.Close()
		if answer.StatusCode/100 == 2 {
			return queue.Settlement{Action: queue.Ack}
		}
		how.Reason = strings.TrimSuffix(fmt.Sprintf("HTTP %d: %s", answer.StatusCode, excerpt(string(body), p, u)), ": ")
		if wait, ok := retryAfter(answer, s.opts.Now()); ok {
			how.Action, how.Duration = queue.Postpone, wait
		}
	case ctx.Err() != nil:
		return queue.Settlement{Action: queue.Release}
	case errors.Is(err, errNotAllowed):
		return queue.Settlement{Action: queue.Postpone, Duration: refusedWait, Reason: err.Error()}
	case !time.Now().Before(deadline):
		s.transport.CloseIdleConnections() // If they are silent too, each would cost a job one of its attempts.
		how.Reason = fmt.Sprintf("no answer within %s", timeout)
	default:
		how.Reason = "the call failed: " + excerpt(err.Error(), p, u)
	}
	return how
}

// request signs the message.
func (m message) request(p *queue.Push, u *url.URL, now time.Time) *http.Request {
	id, timestamp := m.header.Get("Webhook-Id"), strconv.FormatInt(now.Unix(), 10)
	signature := sign(p.Secret, id, timestamp, m.body)
	if meta.MicrosOf(now) < p.OverlapEnd {
		signature += " " + sign(p.Previous, id, timestamp, m.body)
	}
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
// five attempts must outlast an outage of some minutes.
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

// excerpt returns the start of a target's text as one printable line. Error pages often quote the request, so it
// removes what is confidential.
func excerpt(text string, p *queue.Push, u *url.URL) string {
	password, _ := u.User.Password()
	hidden := []string{p.Secret, p.Previous, u.RawQuery, credentials(u.User), password, u.User.Username()}
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		value := pair[strings.IndexByte(pair, '=')+1:] // A token may have no name.
		decoded, _ := url.QueryUnescape(value)
		hidden = append(hidden, value, decoded)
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
