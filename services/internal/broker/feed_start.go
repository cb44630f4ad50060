package broker

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/clock"
)

// This file keeps the append times of a source on the right side of the start of its feeds.

// LatestAppendTime returns a time after which this broker has appended nothing to a namespace. It ignores append
// times that only a wrong clock can explain.
func (b *Broker) LatestAppendTime(namespace string) meta.Micros {
	latest := b.wallClock.LikelyTime()
	limit := latest + meta.Micros(clock.Tolerance.Microseconds())
	for _, s := range b.shards.unsorted() {
		if s.id.Stream.Namespace != namespace {
			continue
		}
		if last := s.view().LastTime; last <= limit {
			latest = max(latest, last)
		}
	}
	return latest
}

// afterFeedsBegan raises the append time of a new record to the start of its feeds, which a faster clock may have set.
// If that is too far ahead, the feeds recognize the record by its offset.
func (s *shard) afterFeedsBegan(now meta.Micros) meta.Micros {
	feeds := s.b.feeds.Load()
	if feeds == nil {
		return now
	}
	began := feeds.Began(s.id.Stream)
	if began > now+2*meta.Micros(clock.Tolerance.Microseconds()) {
		return now
	}
	return max(now, began)
}
