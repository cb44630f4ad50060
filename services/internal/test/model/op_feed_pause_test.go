package model

import (
	"testing"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file checks that a paused feed copies nothing, holds the records of its sources, and later misses none.

func (r *run) setFeedPaused(f *stream, paused bool) {
	r.say("set the feed %s to paused: %t", f.name, paused)
	if got := r.describeFeed(f).GetPaused(); got == paused {
		fail("the feed %s is described as paused: %t before the change, want %t", f.name, got, !paused)
	}
	call[v1.SetFeedPatternsResponse](r, &v1.SetFeedPatternsRequest{Stream: f.name, Incarnation: &f.incarnation, Paused: &paused})
}

// pauseFeed pauses one of the history's feeds, whose sources may have queues, pushes and other feeds.
func (r *run) pauseFeed() {
	f := r.obtainFeed()
	if f == nil {
		return
	}
	if s := r.sourceOf(f); s != nil {
		r.pauseFeedOf(f, s, r.quickJobs && r.oneIn(2))
	}
}

func (r *run) pauseFeedOf(f, s *stream, shortRetention bool) {
	r.heal() // A broker that is cut off would go on copying.
	r.setFeedPaused(f, true)
	number, sh := r.pickShard(s)
	first := sh.tail()
	r.write(s, number, r.via(s.name, viaKafka, viaHTTP), true)
	r.write(s, number, viaConnect, true)
	if shortRetention {
		r.outlastRetention(s, number, first)
	} else {
		time.Sleep(time.Second) // A running feed would have copied the records by then.
	}
	for _, c := range r.readCopies(f)[origin{s.name, s.incarnation, uint64(number)}] {
		if c.era == len(r.rewinds) && c.Offset >= first {
			fail("the paused feed %s has the new copy %+v", f.name, c)
		}
	}
	r.setFeedPaused(f, false)
	r.checkFeed(f)
	r.touched = f
}

// pauseFeedThroughEvent is stallFeed with a pause.
func (r *run) pauseFeedThroughEvent() {
	if !r.realTime && r.quickJobs {
		r.stopFeedDuring(oneOf(r, pauseEvents()...), r.setFeedPaused)
	}
}

func pauseEvents() []string {
	return []string{"restart", "hibernation", "restore", "trim", "compaction", "delete", "expiry", "retention"}
}

func TestPausedFeedAccountsForEveryRecord(t *testing.T) {
	for _, event := range pauseEvents() {
		t.Run(event, func(t *testing.T) { mustPass(t, directed(func(r *run) { r.stopFeedDuring(event, r.setFeedPaused) })) })
	}
}

func TestPausedFeedWithAPushCatchesUp(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		s, f := r.pushedFeed(push{}, 2*time.Second)
		r.pauseFeedOf(f, s, false)
		r.pauseFeedOf(f, s, true)
	}))
}
