package model

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// receiverAddress is in the simulated network of each cluster.
const receiverAddress = "127.0.3.1:80"

// pushLog has the calls of all clusters of a history, in order.
type pushLog struct {
	mu    sync.Mutex
	calls []pushCall
}

// receiver is the target of the pushes of one cluster.
type receiver struct {
	*pushLog
	started map[*fate]bool // The streams whose push was created or resumed in this cluster.

	// pushLog.mu guards the following fields.
	invited    map[string]bool // The names of the started streams.
	stalls     int             // The faults in progress that can hold back a call.
	stallEnded time.Time
}

// answer is what the receiver does with a call.
type answer string

const (
	succeeded  answer = "success"
	rejected   answer = "rejection"
	failed     answer = "failure"
	postponed  answer = "postponement"
	overloaded answer = "overload"
	tooLate    answer = "timeout"
)

const (
	// kindHeader is the header of a record that filters and the receiver look at.
	kindHeader = "kind"
	// The first call for a slow record takes most of the timeout. The copy of a poison record is rejected.
	slow, poison = "slow", "poison"
	// tokenHeader is the own header of some pushes.
	tokenHeader = "X-Token"
	// receiverConcurrency is the most calls of one push that the receiver works on at once.
	receiverConcurrency = 2
	// transit is longer than a request takes through the network.
	transit = 200 * time.Millisecond
)

type pushCall struct {
	record
	copied                                         *feedCopy // Nil unless the stream is a feed.
	to                                             *receiver
	path, stream, id, timestamp, signatures, token string
	shard                                          uint64
	at, until                                      time.Time // The receiver works in between, even if the broker hangs up.
	answer                                         answer
	invited                                        bool
	stalled                                        bool // A broker may have begun the call long before it arrived.
}

func (c pushCall) String() string {
	return fmt.Sprintf("{%s of %s, shard %d, %+v, copy %+v, at %s for %v, %s}",
		c.id, c.stream, c.shard, c.record, c.copied, c.at.Format(time.StampMicro), c.until.Sub(c.at), c.answer)
}

// finishes reports whether the job needs no further call.
func (c pushCall) finishes() bool { return c.answer == succeeded || c.answer == rejected }

func (l *pushLog) all() []pushCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.calls
}

func (rc *receiver) invite(s *stream) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.started[s.fate], rc.invited[s.name] = true, true
}

// duringStall marks the calls as stalled until a fault has ended. It wraps the function that ends the fault.
func (rc *receiver) duringStall(end func()) func() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.stalls++
	return sync.OnceFunc(func() {
		end()
		rc.mu.Lock()
		defer rc.mu.Unlock()
		rc.stalls--
		rc.stallEnded = time.Now()
	})
}

func (rc *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	body, err := io.ReadAll(request.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	h := request.Header.Get
	c := pushCall{
		record: record{Key: h("Varve-Key"), Value: string(body)}, to: rc, path: request.URL.Path, stream: h("Varve-Stream"),
		id: h("Webhook-Id"), timestamp: h("Webhook-Timestamp"), signatures: h("Webhook-Signature"), token: h(tokenHeader), at: time.Now(),
	}
	// The checks find a wrong position, and a feed's call without a copy.
	c.shard, _ = strconv.ParseUint(h("Varve-Shard"), 10, 32)
	c.Offset, _ = strconv.ParseUint(h("Varve-Offset"), 10, 64)
	headers, _ := url.ParseQuery(h("Varve-Headers"))
	if copied, err := parseCopy(c.record, headers); err == nil {
		c.copied = &copied
	}
	timeout, _ := time.ParseDuration(request.URL.Query().Get("timeout")) // addPush has put it there.
	work := rc.admit(&c, headers.Get(kindHeader), timeout)
	select {
	case <-time.After(work):
	case <-request.Context().Done():
		return
	}
	switch c.answer {
	case succeeded, tooLate:
	case rejected:
		w.Header().Set("Varve-Reject", "true")
		w.WriteHeader(http.StatusBadRequest)
	case failed:
		w.WriteHeader(http.StatusInternalServerError)
	case postponed:
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
	case overloaded:
		w.WriteHeader(http.StatusTooManyRequests)
	}
}

// admit chooses the answer to a call, logs the call, and returns how long the answer takes.
func (rc *receiver) admit(c *pushCall, kind string, timeout time.Duration) (work time.Duration) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	running, known := 0, false
	for i := range rc.calls {
		earlier := &rc.calls[i]
		known = known || earlier.id == c.id && earlier.answer != overloaded
		if earlier.to == rc && earlier.path == c.path && earlier.until.After(c.at) {
			running++
		}
	}
	switch {
	case running >= receiverConcurrency:
		c.answer = overloaded
	case kind == poison && c.copied != nil:
		c.answer = rejected
	case known:
		c.answer = succeeded
	case kind == slow:
		c.answer, work = succeeded, timeout-2*transit
	default:
		c.answer, work = firstAnswer(cmp.Or(serialOf(c.Value), int64(c.Offset)), timeout)
	}
	c.until = c.at.Add(min(work, timeout-transit)) // The timeout began before the call arrived.
	c.invited = rc.invited[c.stream]
	c.stalled = rc.stalls > 0 || c.at.Sub(rc.stallEnded) < timeout
	rc.calls = append(rc.calls, *c)
	return work
}

// firstAnswer fails, postpones or delays the first call for some jobs.
func firstAnswer(number int64, timeout time.Duration) (_ answer, work time.Duration) {
	switch number % 23 {
	case 0, 11:
		return postponed, 0
	case 1, 2, 12:
		return failed, 0
	case 5, 6, 16:
		return succeeded, 300 * time.Millisecond
	case 17:
		return tooLate, timeout + time.Second
	}
	return succeeded, 0
}

func (c pushCall) signedBy(key []byte) bool {
	mac := hmac.New(sha256.New, key)
	_, _ = mac.Write([]byte(c.id + "." + c.timestamp + "." + c.Value))
	return slices.Contains(strings.Fields(c.signatures), "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
}
