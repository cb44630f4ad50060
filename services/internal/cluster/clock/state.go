package clock

import (
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
)

const (
	// Tolerance is how far the clock may be from a verified time and count as verified.
	Tolerance = 2 * time.Minute
	// maxStoreSkew is how far the object store's clock may differ before it refutes this one.
	// It is the limit at which S3 refuses requests.
	maxStoreSkew = 15 * time.Minute
)

// instant is a time on the monotonic clock, counted from the creation of the guard. It is
// never 0, so that 0 can mean "never".
type instant time.Duration

func (i instant) age(now instant) time.Duration { return time.Duration(now - i) }

// reading is the wall clock and the monotonic clock at one instant.
type reading struct {
	wall meta.Micros
	at   instant
}

// advance returns the wall time that follows from an earlier reading and the time elapsed since.
func (r reading) advance(to instant) meta.Micros {
	return r.wall + meta.Micros(r.at.age(to).Microseconds())
}

// jumpSince is how much further the wall clock has moved than the monotonic one.
func (r reading) jumpSince(earlier reading) time.Duration {
	return time.UnixMicro(int64(r.wall)).Sub(time.UnixMicro(int64(earlier.advance(r.at))))
}

func (r reading) continues(earlier reading) bool {
	return earlier.at != 0 && r.jumpSince(earlier).Abs() <= Tolerance
}

// state is the evidence about the wall clock. It does no I/O.
//
//	verified --a jump, or a gap at the start--> doubted
//	doubted  --the store, a verified broker or an operator agrees--> verified
//
// Time alone never ends a doubt: a long stop looks the same as a clock that is ahead by that much.
type state struct {
	anchor  reading // the last verified time; real time is at least this plus what has elapsed
	doubted reading // when the present doubt began; zero while the clock is verified

	steps steps // how far the clock has moved ahead of the anchor, while that doubt does not suspend deleting by age

	compared  reading       // when the store was asked; zero: never
	storeSkew time.Duration // how far this clock was ahead of the store's then

	corroborated bool // an independent clock or an operator has agreed with the anchor
	confirmed    bool // an operator has confirmed the anchor, which overrules the store
}

// skew returns how far the clock is ahead of the store's, unless it has jumped since they were compared.
func (c *state) skew(now reading) (_ time.Duration, known bool) {
	return c.storeSkew, now.continues(c.compared)
}

func (c *state) refuted(now reading) bool {
	skew, known := c.skew(now)
	overruled := c.confirmed && now.continues(c.anchor)
	return known && skew.Abs() > maxStoreSkew && !overruled
}

// verified also notices a jump that [state.step] has not seen yet.
func (c *state) verified(now reading) bool {
	return c.doubted.at == 0 && now.continues(c.anchor)
}

// step judges the clock. Reported is the time that a verified broker wrote to the catalog
// last, or 0. The clocks of other brokers prove nothing by themselves: all may be wrong together.
func (c *state) step(now reading, reported meta.Micros) {
	skew, known := c.skew(now)
	switch {
	case c.refuted(now):
		c.doubt(now)
	case known && skew.Abs() <= Tolerance:
		c.accept(now)
		c.corroborated = true
	case now.continues(c.anchor), reported != 0 && now.continues(reading{reported, now.at}):
		c.accept(now)
	default:
		c.doubt(now)
		if reported > c.anchor.advance(now.at) {
			c.anchor = reading{reported, now.at}
		}
	}
}

func (c *state) accept(now reading) {
	if !now.continues(c.anchor) {
		c.corroborated, c.confirmed = false, false
	}
	c.anchor, c.doubted = now, reading{}
	c.steps = nil
}

func (c *state) doubt(now reading) {
	if !now.continues(c.doubted) {
		c.doubted = now
	}
}

// appendTime is the best estimate of the time for a new record. A time that is too early
// would expire the record early, and one that is too late only delays that. AheadOfPeers is
// how far the clock is from the median of the shard's replicas, or 0 if it is close.
func (c *state) appendTime(now reading, aheadOfPeers time.Duration) meta.Micros {
	verified := c.verified(now)
	switch {
	case verified && c.corroborated:
		return now.wall
	case c.refuted(now):
		return now.wall - meta.Micros(c.storeSkew.Microseconds())
	}
	t := now.wall - meta.Micros(aheadOfPeers.Microseconds())
	if !verified && c.anchor.at != 0 {
		t = max(t, c.anchor.advance(now.at))
	}
	return t
}

// suspicion explains why the clock is not verified.
func (c *state) suspicion(now reading) error {
	const advice = "correct the clock, or run `varve clock confirm` if it is right"
	shows := time.UnixMicro(int64(now.wall)).UTC().Format(time.RFC3339)
	if c.refuted(now) {
		return fmt.Errorf("expiry by age is suspended: the clock shows %s, %s the object store's; %s", shows, describeOffset(c.storeSkew), advice)
	}
	why := describeOffset(now.jumpSince(c.anchor)) + " the last verified time"
	if c.anchor.wall <= 1 {
		why = "and the cluster has no verified time to compare it with"
	}
	if len(c.steps) > 0 {
		return fmt.Errorf("expiry by age may be late, because it counts only the time for which the server has run: the clock shows %s, %s; "+
			"if it is right, `varve clock confirm` makes the rest count too", shows, why)
	}
	return fmt.Errorf("expiry by age is suspended: the clock shows %s, %s; %s", shows, why, advice)
}

func describeOffset(ahead time.Duration) string {
	if ahead < 0 {
		return fmt.Sprintf("%v behind", ahead.Abs().Round(time.Second))
	}
	return fmt.Sprintf("%v ahead of", ahead.Round(time.Second))
}
