package sdk

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"
	"github.com/cenkalti/backoff/v5"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// route chooses the server for each of a series of tries. It goes round the seeds and then
// one of the other brokers that the client has learned of. When an error names a leader, the
// next try goes there: directly if that broker answers at its advertised address, and
// otherwise through the broker that named it.
type route struct {
	client     *Client
	background bool      // no caller waits for it: it reports no retries and steers no other route
	seeded     bool      // only for the brokers that the seeds lead or led to
	next       int       // place in the round
	at         *endpoint // of the current try
	leader     *redirect // nil when not known
	sent       bool      // there, by the last answer
	pause      *backoff.ExponentialBackOff
	pauses     int    // since the route was made
	silences   int    // tries in a row that met a server that hangs
	reason     *Error // the most telling failure since the last success
}

// redirect is a leader that an error named.
type redirect struct {
	broker string
	base   string // as advertised
	via    string // base URL of the server that can relay to it; empty: go directly
	// crossed says that a try at base was sent on to base. A connection may lead to a broker that has taken
	// over the leader's former IP address, while a probe on another connection reaches the leader.
	crossed bool
}

func (c *Client) newRoute() *route {
	r := &route{client: c, next: int(c.first.Load()), pause: &backoff.ExponentialBackOff{
		InitialInterval: c.options.MinBackoff, MaxInterval: c.options.MaxBackoff,
		Multiplier: 2, RandomizationFactor: 0.9,
	}}
	r.pause.Reset()
	return r
}

// server returns the services for the next try. It waits at most [probeWait].
func (r *route) server(ctx context.Context) *endpoint {
	r.at = r.client.at(r.choose(ctx))
	return r.at
}

func (r *route) choose(ctx context.Context) target {
	if l := r.leader; l != nil {
		if l.crossed || l.via != "" && !r.client.at(target{base: l.base}).probe().reaches(ctx, l.broker) {
			return target{base: l.via, relay: l.broker}
		}
		l.via = ""
		return target{base: l.base}
	}
	d := &r.client.directory
	round := len(d.seeds) + 1
	if r.next%round == len(d.seeds) {
		if base := d.find(ctx, r.seeded); base != "" {
			return target{base: base}
		}
		if r.next++; !r.background && !r.seeded {
			r.client.first.CompareAndSwap(int64(r.next-1), int64(r.next))
		}
	}
	return target{base: d.seeds[r.next%round]}
}

// firstCheck is after how long a try that may be repeated checks whether its server hangs.
const firstCheck = 2 * time.Second

// patience is the interval for [endpoint.watch], for a try that may be repeated. It is short
// while another server could answer before the deadline, and doubles when none does.
func (r *route) patience(ctx context.Context) time.Duration {
	most := r.client.options.Ping
	if r.leader == nil && !r.client.directory.several() {
		return most
	}
	interval := firstCheck
	if deadline, ok := ctx.Deadline(); ok {
		interval = min(interval, max(time.Until(deadline)/4, probeWait))
	}
	return min(most, interval<<min(r.silences, 8))
}

// worked makes the next pause a short one.
func (r *route) worked() {
	r.pause.Reset()
	r.answered()
}

// answered forgets the earlier failures, but lets the pauses continue to grow.
func (r *route) answered() { r.sent, r.silences, r.reason = false, 0, nil }

// leave turns to another server than the one that a try failed on. One that gave no
// answer is not where other calls should begin either, as each would wait for it.
func (r *route) leave(e *Error) {
	if r.reason == nil || weight(e) >= weight(r.reason) {
		r.reason = e
	}
	if errors.Is(e, errSilent) {
		r.silences++
		r.client.http.closeIdle() // they may lead to an address that the server has left
	}
	if r.leader == nil {
		if r.next++; e.Detail == nil && !r.background {
			r.client.first.Store(int64(r.next))
		}
		if r.at != nil && (e.Detail == nil || e.Is(ErrUnavailable)) {
			r.client.directory.forget(r.at.base)
		}
	}
	r.leader = nil
}

// failed waits before the next try and chooses its server. The error is ctx's.
func (r *route) failed(ctx context.Context, e *Error) error {
	r.leave(e)
	if to := e.Detail.GetNotLeader(); to.GetAddress() != "" {
		if base, err := r.client.directory.brokerURL(to.GetAddress()); err == nil {
			r.leader = &redirect{broker: to.GetLeader(), base: base}
			if r.at != nil && r.at.relays.Load() {
				r.leader.via, r.leader.crossed = r.at.base, r.at.base == base
			}
			if !r.sent {
				r.sent = true
				return context.Cause(ctx) // told where to go: no failure, and nothing to wait for
			}
		}
	}
	r.sent = false
	r.pauses++
	pause := max(r.pause.NextBackOff(), e.RetryAfter())
	if !r.background {
		r.client.options.Events.retry(e, pause)
	}
	return sleep(ctx, pause)
}

// weight orders failures by how much they tell a person whose call ran out of time.
func weight(e *Error) int {
	code := connect.CodeOf(e)
	switch reason := e.Detail.GetReason(); {
	case errors.Is(e, context.DeadlineExceeded) || errors.Is(e, context.Canceled) || errors.Is(e, errNotOpened) || errors.Is(e, ErrDeliveryTimeout),
		code == connect.CodeDeadlineExceeded || code == connect.CodeCanceled:
		return 0
	case reason == varvev1.Reason_REASON_NOT_LEADER:
		return 1
	case e.Detail == nil || reason == varvev1.Reason_REASON_UNAVAILABLE:
		return 2
	}
	return 3
}

// expired is the error of tries that ended for a cause such as a deadline. It carries the
// reason why they had failed until then.
func (r *route) expired(op string, applied Applied, cause error) *Error {
	if r.reason == nil || errors.Is(r.reason, cause) {
		return &Error{Op: op, Applied: applied, Err: cause}
	}
	return &Error{Op: op, Detail: r.reason.Detail, Applied: applied, Err: expiredAfter(cause, r.reason)}
}

func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
