package download

import (
	"testing"
	"time"
)

func TestWindow(t *testing.T) {
	steady := func(took time.Duration) latency { return latency{quiet: took, least: took, median: took, p90: took} }
	nearby := steady(time.Millisecond)
	distant := steady(40 * time.Millisecond)
	overloaded := steady(2 * time.Second)
	limit := Distance{Blocks: 64, Bytes: 1000}

	type event func(w *window, now *time.Time)
	waits := func(n int, every time.Duration, bucket latency) event {
		return func(w *window, now *time.Time) {
			for range n {
				*now = now.Add(every)
				w.waited(*now, bucket)
			}
		}
	}
	slowWaits := func(n int, bucket latency) event { return waits(n, time.Minute, bucket) }
	evict := func(w *window, _ *time.Time) { w.evicted() }
	consume := func(bytes int64, bucket latency) event {
		return func(w *window, _ *time.Time) { w.consumed(bytes, bucket) }
	}

	for _, c := range []struct {
		name    string
		window  window
		events  []event
		bucket  latency
		want    Distance
		started bool
	}{
		{"a point read has none", speculativeWindow(limit), nil, nearby, Distance{}, false},
		{"the first wait opens it", speculativeWindow(limit), []event{slowWaits(1, nearby)}, nearby, Distance{1, 1000}, true},
		{"each wait doubles it", speculativeWindow(limit), []event{slowWaits(4, distant)}, distant, Distance{8, 1000}, true},
		{"frequent waits for a nearby bucket double it", speculativeWindow(limit), []event{waits(3, time.Millisecond, nearby)}, nearby, Distance{4, 1000}, true},
		{"frequent waits for a distant bucket multiply it by eight", speculativeWindow(limit), []event{waits(2, 119*time.Millisecond, distant)}, distant, Distance{8, 1000}, true},
		{"waits three round trips apart are not frequent", speculativeWindow(limit), []event{waits(2, 120*time.Millisecond, distant)}, distant, Distance{2, 1000}, true},
		{"it grows to the limit for a distant bucket", speculativeWindow(limit), []event{slowWaits(20, distant)}, distant, limit, true},
		{"it grows to four requests for a nearby bucket", speculativeWindow(limit), []event{slowWaits(20, nearby)}, nearby, Distance{32, 1000}, true},
		{"it shrinks when the bucket is no longer distant", speculativeWindow(limit), []event{slowWaits(20, distant), slowWaits(1, nearby)}, nearby, Distance{32, 1000}, true},
		{"a lower limit holds for a nearby bucket", speculativeWindow(Distance{5, 1000}), []event{slowWaits(20, nearby)}, nearby, Distance{5, 1000}, true},
		{"an overloaded bucket bounds it", speculativeWindow(limit), []event{slowWaits(20, distant)}, overloaded, Distance{8, 1000}, true},
		{"it recovers with the bucket", speculativeWindow(limit), []event{slowWaits(20, overloaded)}, distant, limit, true},
		{"an eviction suspends it", speculativeWindow(limit), []event{slowWaits(20, nearby), evict}, nearby, Distance{}, true},
		{"it stays suspended for eight waits", speculativeWindow(limit), []event{slowWaits(20, nearby), evict, slowWaits(8, nearby)}, nearby, Distance{}, false},
		{"it then starts again", speculativeWindow(limit), []event{slowWaits(20, nearby), evict, slowWaits(9, nearby)}, nearby, Distance{1, 1000}, true},
		{"read-ahead is off", speculativeWindow(Distance{-1, 1000}), []event{slowWaits(3, nearby)}, nearby, Distance{}, false},
		{"there is no cache", speculativeWindow(Distance{64, -1}), []event{slowWaits(3, nearby)}, nearby, Distance{}, true},

		{"a known scan starts with the limit", knownWindow(limit), nil, nearby, limit, true},
		{"waits and evictions do not change a known scan", knownWindow(limit), []event{slowWaits(1, nearby), evict}, nearby, limit, true},
		{"an overloaded bucket bounds a known scan", knownWindow(limit), []event{consume(100, nearby)}, overloaded, Distance{8, 1000}, true},
		{"read-ahead is off for a known scan", knownWindow(Distance{-1, 1000}), nil, nearby, Distance{}, false},
		{"each result adds twice its bytes", knownWindow(limit), []event{consume(100, nearby), consume(50, nearby)}, nearby, Distance{64, 1300}, true},
		{"the bytes start again after an overload", knownWindow(limit), []event{consume(100, nearby), consume(50, overloaded)}, nearby, limit, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := time.Unix(1_700_000_000, 0)
			for _, apply := range c.events {
				apply(&c.window, &now)
			}
			if got := c.window.distance(c.bucket); got != c.want {
				t.Errorf("distance = %+v, want %+v", got, c.want)
			}
			if got := c.window.started(); got != c.started {
				t.Errorf("started = %t, want %t", got, c.started)
			}
		})
	}
}
