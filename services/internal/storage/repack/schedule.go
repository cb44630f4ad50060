package repack

import (
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
)

// schedule decides when the next round begins. It reads no clock. With only its interval set, a
// round is due at once.
type schedule struct {
	interval time.Duration
	last     time.Time     // when the last round ended
	pause    time.Duration // from then until the next one
	retries  int           // rounds in a row that failed or left urgent work
	failed   bool          // the last round failed
}

func (s *schedule) due() time.Time { return s.last.Add(s.pause) }

func (s *schedule) succeeded(now time.Time) { s.last, s.pause, s.retries = now, s.interval, 0 }

// slicesPerInterval is how many indexed slices lengthen the pause after a round by one interval.
const slicesPerInterval = 200_000

// rest lengthens the pause after a successful round, because the next one reads the whole index again. A request still
// brings that round forward.
func (s *schedule) rest(slices int64) {
	s.pause = s.interval * time.Duration(min(1+slices/slicesPerInterval, purgingRounds))
}

// retry brings the next round forward, by less each time.
func (s *schedule) retry(now time.Time) {
	s.retries++
	s.last = now
	s.pause = job.Backoff{First: firstPause, Max: s.interval}.Delay(s.retries)
}

// request brings the next round forward. Requests that arrive close together share a round.
func (s *schedule) request() { s.pause = min(s.pause, firstPause) }
