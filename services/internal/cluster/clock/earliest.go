package clock

import "github.com/varve-io/varve/meta"

// EarliestTime returns a time that has certainly come, and reports whether it is the verified
// wall clock. While the clock is in doubt, it follows from the last verified time and the
// monotonic clock.
func (g *Guard) EarliestTime() (_ meta.Micros, verified bool) {
	if now, err := g.VerifiedTime(); err == nil {
		return now, true
	}
	now := g.read()
	earliest := g.state.Load().anchor.advance(now.at)
	if ahead := g.peers.outlier(now, g.otherBrokers()); ahead > 0 {
		earliest = min(earliest, now.wall-meta.Micros(ahead.Microseconds()))
	}
	return earliest, false
}

// LikelyTime returns the best estimate of the time, also while the clock is in doubt.
func (g *Guard) LikelyTime() meta.Micros { return g.AppendTime(g.otherBrokers()) }
