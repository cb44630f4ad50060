package queue

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta/entry"
)

func testLeaseSet(settings Settings) leaseSet {
	ls := newLeaseSet(Term{Lineage: 1, Epoch: 2}, 0, mutations{})
	ls.configure(settings.stored())
	return ls
}

func TestLeaseSetAcceptsOnlyTheCurrentReceipt(t *testing.T) {
	for _, c := range []struct {
		name    string
		elapsed time.Duration
		change  func(*Receipt)
		want    bool
	}{
		{"unchanged", 0, func(*Receipt) {}, true},
		{"earlier leader", 0, func(r *Receipt) { r.Epoch-- }, true},
		{"lease has run out", time.Second, func(*Receipt) {}, false},
		{"other lineage", 0, func(r *Receipt) { r.Lineage++ }, false},
		{"other serial", 0, func(r *Receipt) { r.Serial++ }, false},
		{"other attempt", 0, func(r *Receipt) { r.Attempt++ }, false},
	} {
		ls := testLeaseSet(Settings{Lease: time.Second})
		s := &slot{}
		r := ls.grant(testNow, s)
		c.change(&r)
		if got := ls.accepts(testNow+micros(c.elapsed), s, r); got != c.want {
			t.Errorf("%s: accepted = %t, want %t", c.name, got, c.want)
		}
	}
}

func TestLeaseSetLimitsExtensions(t *testing.T) {
	for _, c := range []struct {
		name       string
		jobTimeout time.Duration
		slot       slot
		requested  time.Duration
		length     time.Duration
		expiry     expiry
	}{
		{"length of the queue", 0, slot{}, 0, time.Second, expiredUnextended},
		{"no timeout", 0, slot{}, time.Hour, time.Hour, expiredUnextended},
		{"timeout", time.Minute, slot{}, time.Hour, time.Minute + timeoutGrace, expiredAtLimit},
		{"runs alone", time.Minute, slot{failures: 2, expiries: 2}, time.Hour, time.Minute + timeoutGrace + aloneGrace, expiredAtLimit},
	} {
		ls := testLeaseSet(Settings{Lease: time.Second, JobTimeout: c.jobTimeout})
		ls.grant(testNow, &c.slot)
		ls.extend(testNow, &c.slot, c.requested)
		if got := c.slot.until - testNow; got != micros(c.length) {
			t.Errorf("%s: length = %d µs, want %s", c.name, got, c.length)
		}
		if got := ls.expire(&c.slot); got != c.expiry {
			t.Errorf("%s: expiry = %d, want %d", c.name, got, c.expiry)
		}
		if ls.count != 0 {
			t.Errorf("%s: %d leases remain, want 0", c.name, ls.count)
		}
	}
}

func TestLeaseSetRecognizesARepeatedRequest(t *testing.T) {
	for _, c := range []struct {
		name        string
		laterLeases int
		action      Action
		want        bool
	}{
		{"same action", 0, Ack, true},
		{"other action", 0, Nack, false},
		{"in the older generation", remembered, Ack, true},
		{"forgotten", 2 * remembered, Ack, false},
	} {
		ls := testLeaseSet(Settings{})
		r := ls.grant(testNow, &slot{})
		ls.settle(r, Ack)
		for range c.laterLeases {
			ls.settle(ls.grant(testNow, &slot{}), Ack)
		}
		if got := ls.wasSettled(r, c.action); got != c.want {
			t.Errorf("%s: recognized = %t, want %t", c.name, got, c.want)
		}
	}
}

func TestInheritedLeaseIsUnclaimedUntilItsWorkerUsesIt(t *testing.T) {
	for _, c := range []struct {
		name    string
		age     time.Duration // Of a lease of one second.
		request bool
		want    expiry
	}{
		{name: "no request", want: expiredUnclaimed},
		{name: "late request", age: time.Minute, request: true, want: expiredUnextended},
		{name: "request in time", request: true, want: expiredUnextended},
	} {
		ls := testLeaseSet(Settings{})
		s := &slot{}
		now := testNow + micros(c.age)
		ls.inherit(now, s, entry.Hold{Next: 1, Serial: serialAt(testNow), Millis: 1000})
		if want := now + micros(time.Second); ls.deadline != want {
			t.Errorf("%s: deadline = %d, want %d", c.name, ls.deadline, want)
		}
		if c.request {
			s.lease.claim()
		}
		if got := ls.expire(s); got != c.want {
			t.Errorf("%s: expiry = %d, want %d", c.name, got, c.want)
		}
	}
}
