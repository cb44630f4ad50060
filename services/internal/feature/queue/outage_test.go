package queue

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
)

// testNow is the time at which the tests of single types begin.
const testNow = meta.Micros(1e15)

// testOutage returns an outage that began at a time, or none for 0, in a queue with 3 attempts and a minute of grace.
func testOutage(since meta.Micros) outage {
	o := newOutage(testNow, since)
	o.configure(Settings{MaxAttempts: 3, OutageGrace: time.Minute}.stored())
	return o
}

func TestOutageBeginsAfterEnoughFailures(t *testing.T) {
	for _, c := range []struct {
		name        string
		failedJobs  int
		failures    uint16 // Of the job that fails last.
		keysBlocked bool
		change      func(*outage)
		want        bool
	}{
		{name: "too few jobs", failedJobs: outageJobs - 1},
		{name: "enough jobs", failedJobs: outageJobs, want: true},
		{name: "few keys, last attempt", failedJobs: outageKeys, failures: 2, keysBlocked: true, want: true},
		{name: "few keys, earlier attempt", failedJobs: outageKeys, failures: 1, keysBlocked: true},
		{name: "last attempt, no key blocked", failedJobs: outageKeys, failures: 2},
		{name: "no grace period", failedJobs: outageJobs, change: func(o *outage) { o.grace = 0 }},
	} {
		o := testOutage(0)
		if c.change != nil {
			c.change(&o)
		}
		serial := serialAt(testNow)
		for range c.failedJobs {
			s := &slot{}
			for range 2 { // A job counts only once.
				serial++
				s.lease.serial = serial
				o.countFailure(testNow, s)
			}
		}
		o.detect(testNow, &slot{failures: c.failures}, c.keysBlocked, serial+1)
		if got := o.active(); got != c.want {
			t.Errorf("%s: active = %t, want %t", c.name, got, c.want)
		}
	}
}

func TestOutageEndsWithTheSuccessOfALaterJob(t *testing.T) {
	for _, c := range []struct {
		name    string
		granted meta.Micros
		want    bool
	}{
		{"leased before the outage", testNow - micros(time.Second), false},
		{"leased during the outage", testNow + micros(time.Second), true},
	} {
		o := testOutage(testNow)
		now := testNow + micros(2*time.Second)
		ended := o.learn(now, Streak{Succeeded: Result{Serial: serialAt(c.granted), Time: now}})
		if ended != c.want || o.active() == c.want {
			t.Errorf("%s: ended = %t, active = %t, want ended = %t", c.name, ended, o.active(), c.want)
		}
	}
}

func TestOutageSpacesProbes(t *testing.T) {
	for _, c := range []struct {
		name     string
		elapsed  time.Duration
		failures uint16
		want     time.Duration
	}{
		{"at the start", 0, 1, minProbePause},
		{"a quarter of the outage", 8 * time.Second, 1, 2 * time.Second},
		{"longest pause", 40 * time.Second, 1, maxProbePause},
		{"after a new job", 40 * time.Second, 0, newProbePause},
		{"after the grace period", time.Minute, 1, 0},
	} {
		o := testOutage(testNow)
		now := testNow + micros(c.elapsed)
		o.noteDelivery(now, &slot{failures: c.failures})
		if got := max(o.notBefore(now)-now, 0); got != micros(c.want) {
			t.Errorf("%s: pause = %d µs, want %s", c.name, got, c.want)
		}
	}
}

func TestOutageForgivesAndParks(t *testing.T) {
	for _, c := range []struct {
		name            string
		since           meta.Micros
		slot            slot
		forgives, parks bool
	}{
		{name: "outage, first attempt", since: testNow},
		{name: "outage, first attempt as a probe", since: testNow, slot: slot{probe: true}, forgives: true},
		{name: "outage, retry", since: testNow, slot: slot{failures: 1}, forgives: true, parks: true},
		{name: "grace period over", since: testNow - micros(time.Minute), slot: slot{failures: 1}},
		{name: "no outage, retry", slot: slot{failures: 1, reported: true}},
		{name: "no outage, last attempt", slot: slot{failures: 2, reported: true}, parks: true},
		{name: "no outage, postponed by its handler", slot: slot{postponed: true}, parks: true},
	} {
		o := testOutage(c.since)
		c.slot.lease.serial = serialAt(testNow)
		if got := o.forgives(testNow, &c.slot); got != c.forgives {
			t.Errorf("%s: forgives = %t, want %t", c.name, got, c.forgives)
		}
		if got := o.parks(testNow, &c.slot); got != c.parks {
			t.Errorf("%s: parks = %t, want %t", c.name, got, c.parks)
		}
	}
}

func TestOutageUnparks(t *testing.T) {
	for _, c := range []struct {
		name            string
		since           meta.Micros
		slot            slot
		idle            bool
		unparked, early bool
	}{
		{name: "outage, other records wait", since: testNow, slot: slot{failures: 1}},
		{name: "outage, nothing else to deliver", since: testNow, slot: slot{failures: 1}, idle: true, unparked: true, early: true},
		{name: "outage, no attempt left", since: testNow, slot: slot{failures: 3}, unparked: true},
		{name: "outage, postponed", since: testNow, slot: slot{postponed: true}},
		{name: "no outage", slot: slot{failures: 1}, unparked: true},
		{name: "no outage, postponed", slot: slot{postponed: true}, unparked: true, early: true},
	} {
		o := testOutage(c.since)
		o.noteDelivery(testNow, &slot{}) // A postponed record has the next turn.
		o.park(&slot{offset: 9})         // It is not in the table, as after a trim.
		o.park(&c.slot)
		s, early := o.unpark(testNow, slotTable{0: &c.slot}, c.idle)
		if unparked := s == &c.slot; unparked != c.unparked || early != c.early {
			t.Errorf("%s: unparked = %t, early = %t, want %t, %t", c.name, unparked, early, c.unparked, c.early)
		}
	}
}
