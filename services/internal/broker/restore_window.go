package broker

import (
	"time"

	"github.com/varve-io/varve/meta"
)

// A restore sets groups and queues back to their last positions before the horizon. This file tells for how long it
// needs superseded states and finished redriven jobs for that.

// gracesKept bounds that time, as a multiple of the grace of garbage, so that a horizon which is stuck delays no purge
// for long. By default the horizon lags by one grace, and the bound is an hour.
const gracesKept = 6

// RecordedHorizon is the horizon that the bucket has. Its JSON is sent between brokers.
type RecordedHorizon struct {
	Before meta.Micros `json:"before"`
	// LastCommit is the last change of a position in the cluster, or 0. The horizon advances only until it has passed that.
	LastCommit meta.Micros `json:"last_commit"`
}

// NoteHorizon takes the news of the broker that advances the horizon. One that has just begun to do so knows less than
// its predecessor.
func (b *Broker) NoteHorizon(h RecordedHorizon) {
	known := b.recordedHorizon()
	h.Before = max(h.Before, known.Before)
	h.LastCommit = max(h.LastCommit, known.LastCommit)
	b.recorded.Store(&h)
}

func (b *Broker) recordedHorizon() RecordedHorizon {
	if h := b.recorded.Load(); h != nil {
		return *h
	}
	return RecordedHorizon{}
}

// restoreWindow returns how far a restore may set back positions whose last change was at the given time.
func (b *Broker) restoreWindow(lastCommit meta.Micros) time.Duration {
	horizon := b.recordedHorizon().Before
	if lastCommit == 0 || lastCommit < horizon {
		return 0
	}
	return min(b.timeSince(horizon), b.longestRestoreWindow())
}

func (b *Broker) longestRestoreWindow() time.Duration { return gracesKept * b.opts.Store.Grace() }

func (b *Broker) timeSince(at meta.Micros) time.Duration {
	return time.Duration(meta.MicrosOf(b.opts.Now())-at) * time.Microsecond
}

// clusterRestoreWindow is restoreWindow for all shards.
func (b *Broker) clusterRestoreWindow() time.Duration {
	return b.restoreWindow(max(b.recordedHorizon().LastCommit, meta.Micros(b.lastCommit.Load())))
}

// shardRestoreWindow is restoreWindow for one shard.
func (b *Broker) shardRestoreWindow(id meta.ShardID) time.Duration {
	s := b.shards.find(id)
	if s == nil { // It may hibernate.
		return b.clusterRestoreWindow()
	}
	return b.restoreWindow(s.lastPositionChange())
}

// lastPositionChange returns when a group or a queue of the shard has last committed, or 0.
func (s *shard) lastPositionChange() (last meta.Micros) {
	s.mu.Lock()
	positions := s.durable.Positions("")
	s.mu.Unlock()
	for i := range positions {
		last = max(last, positions[i].Time)
	}
	return last
}

// MayRepeat reports whether a restore may undo the change of a position at the given time, and what it needs for that
// is to be kept.
func (b *Broker) MayRepeat(at meta.Micros) bool {
	return at >= b.recordedHorizon().Before && b.timeSince(at) < b.longestRestoreWindow()
}
