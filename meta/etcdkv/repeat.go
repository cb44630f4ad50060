package etcdkv

import (
	"sync"
	"time"

	"go.uber.org/zap/zapcore"
)

// Of the warnings that have the same text and peer, repeatBurst are logged in the first repeatWindow. While they
// go on, each further window logs one and is twice as long, up to longestWindow.
const repeatBurst, repeatWindow, longestWindow = 3, 30 * time.Second, 8 * time.Minute

// maxTexts bounds the memory in case messages have variable texts.
const maxTexts = 256

// repeats limits etcd's warnings. etcd logs one for each slow request, so an overload causes thousands a second.
type repeats struct {
	mu     sync.Mutex
	byText map[string]repeat
}

type repeat struct {
	since, last time.Time
	window      time.Duration
	left        int // Below zero, it counts the suppressed ones.
}

// admit reports whether a warning is to be logged, and how many were left out before it.
func (r *repeats) admit(text string, now time.Time) (ok bool, suppressed int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byText == nil || len(r.byText) > maxTexts {
		r.byText = map[string]repeat{}
	}
	seen := r.byText[text]
	switch {
	case now.Sub(seen.last) >= repeatWindow:
		seen, suppressed = repeat{since: now, window: repeatWindow, left: repeatBurst}, max(-seen.left, 0)
	case now.Sub(seen.since) >= seen.window:
		seen, suppressed = repeat{since: now, window: min(2*seen.window, longestWindow), left: 1}, max(-seen.left, 0)
	}
	seen.last, seen.left = now, seen.left-1
	r.byText[text] = seen
	return seen.left >= 0, suppressed
}

// peerOf returns the member that a message is about, or "".
func peerOf(fields []zapcore.Field) string {
	for _, f := range fields {
		switch f.Key {
		case "remote-peer-id", "peer-id", "remote-member-id":
			return f.String
		}
	}
	return ""
}
