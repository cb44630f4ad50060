package control

import "slices"

const (
	// weightUnit is the bytes per second of one unit of weight. It keeps the squares from overflowing.
	weightUnit = 1 << 10
	// leastImbalance is the difference in bytes per second below which no shard moves for its traffic.
	leastImbalance = 16 << 10
)

// A threshold says which changes of traffic are worth a move.
type threshold struct {
	// margin is how far the receiver must stay below what the giver had. The rates must therefore
	// change by twice as much before the move is worth undoing.
	margin int64
	// relief is the least traffic that the giver must lose.
	relief int64
}

func (t threshold) passedBy(gain, relief int64) bool {
	return relief >= t.relief && gain >= t.margin*relief
}

// evenTraffic pursues the third goal, and reports whether it changed anything.
func (s *spreader) evenTraffic() (changed bool) {
	var total int64
	for _, traffic := range s.traffic {
		total += traffic
	}
	mean := total / int64(len(s.traffic))
	t := threshold{margin: max(mean/5, leastImbalance/weightUnit), relief: max(mean/200, 1)}
	if s.role == holding { // Every replica adds to this mean, so a fifth would hide whole busy shards.
		t.margin = max(mean/8, leastImbalance/weightUnit)
	}
	for again := true; again; {
		again = false
		for s.transferOne(t) {
			again = true
		}
		if s.role == leading {
			for _, shard := range s.busy {
				again = s.transferTwo(shard, t) || again
			}
		}
		changed = changed || again
	}
	return changed
}

// A transfer moves traffic between two brokers and keeps the stream even.
type transfer struct {
	shift
	back   *placement // A lighter shard of the stream that goes the other way, if one must.
	weight int64      // The traffic that moves, without that of back.
	gain   int64
}

// transferOf completes the shift of a busy shard, and reports whether that is possible.
func (s *spreader) transferOf(c shift) (transfer, bool) {
	t := transfer{shift: c}
	if s.streamGain(c) >= 0 {
		t.weight = c.shard.weight
	} else {
		for _, other := range c.shard.stream.shards {
			weight := c.shard.weight - other.weight
			if weight > t.weight && slices.Contains(s.owners(other), c.to) && s.possible(shift{other, c.to, c.from}) {
				t.back, t.weight = other, weight
			}
		}
	}
	t.gain = t.weight * (s.traffic[c.from] - s.traffic[c.to] - t.weight)
	return t, worthExchanging(c.shard, t.weight)
}

// worthExchanging reports whether a shard is heavier than the one it is exchanged for by more than
// noise. Otherwise a broker that has one busy shard more than the others would keep trading it.
func worthExchanging(shard *placement, difference int64) bool { return 3*difference >= shard.weight }

func (s *spreader) transfer(t transfer) {
	s.apply(t.shift)
	if t.back != nil {
		s.apply(shift{t.back, t.to, t.from})
	}
}

func (s *spreader) undo(t transfer) {
	t.from, t.to = t.to, t.from
	s.transfer(t)
}

// transferOne makes the best transfer, if one passes the threshold.
func (s *spreader) transferOne(least threshold) bool {
	var best transfer
	for c := range s.shifts(s.busy...) {
		if s.traffic[c.from]-s.traffic[c.to] <= least.margin {
			continue
		}
		if t, ok := s.transferOf(c); ok && t.gain > best.gain && least.passedBy(t.gain, t.weight) {
			best = t
		}
	}
	if best.gain == 0 {
		return false
	}
	s.transfer(best)
	return true
}

// transferTwo gives a busy shard to a broker that passes another one on, if the two transfers together
// pass the threshold. Brokers of one zone have no shard in common, so leadership needs that detour.
func (s *spreader) transferTwo(shard *placement, least threshold) bool {
	var best []transfer
	var bestGain int64
	for _, c := range slices.Collect(s.shifts(shard)) {
		first, ok := s.transferOf(c)
		if !ok || s.traffic[c.from]-slices.Min(s.traffic) <= least.margin {
			continue
		}
		s.transfer(first)
		onward := slices.DeleteFunc(slices.Clone(s.busy), func(other *placement) bool { return other.leader != first.to })
		for next := range s.shifts(onward...) {
			second, ok := s.transferOf(next)
			gain := first.gain + second.gain
			// Two transfers must gain more than one, because the noise of their rates adds up.
			relief := max(first.weight, second.weight) * 3 / 2
			if second.to == first.from {
				relief = first.weight - second.weight
				ok = ok && worthExchanging(shard, relief)
			}
			if ok && gain > bestGain && least.passedBy(gain, relief) {
				best, bestGain = []transfer{first, second}, gain
			}
		}
		s.undo(first)
	}
	for _, t := range best {
		s.transfer(t)
	}
	return best != nil
}
