package archive

import "time"

// The new leader of a feed's shard recognizes repeated copies by those that the shard has. Its sources store their
// positions only every 30 seconds, so a short retention waits until they have had time to reach the new leader.

const (
	sourcesReturnWithin = 90 * time.Second
	// A retention by age of at least longRetention outlasts a failover by itself.
	longRetention = time.Hour
)

// awaitsSources reports whether the retention of a feed's shard must wait, and then arranges another round.
func (r *round) awaitsSources() bool {
	st := r.shard.Status()
	keep := retentionOf(st.Config)
	short := keep.Age > 0 && keep.Age < longRetention || keep.Bytes > 0 || keep.Records > 0
	if !st.Config.IsFeed() || !short {
		return false
	}
	if st.Next == st.Row.Base.Next { // It has got no copy since it hibernated.
		return false
	}
	now := r.a.clock.now()
	r.t.mu.Lock()
	c := r.t.compactStateLocked()
	if c.ledEpoch != st.Row.Epoch {
		c.ledEpoch = st.Row.Epoch
		c.ledSince = now
	}
	left := sourcesReturnWithin - c.ledSince.age(now)
	r.t.mu.Unlock()
	if left <= 0 {
		return false
	}
	r.delayed = true
	r.t.expireAfter(left)
	return true
}
