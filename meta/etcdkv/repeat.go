package etcdkv

import (
	"sync"
	"time"

	"go.uber.org/zap/zapcore"
)

// Of the warnings that have the same text and peer, repeatBurst are logged in each repeatWindow.
const repeatBurst, repeatWindow = 3, 30 * time.Second

// maxTexts bounds the memory in case messages have variable texts.
const maxTexts = 256

// repeats limits etcd's warnings. etcd logs one for each slow request, so an overload causes thousands a second.
type repeats struct {
	mu     sync.Mutex
	byText map[string]repeat
}

type repeat struct {
	since time.Time
	count int
}

// admit reports whether a warning is to be logged, and how many were left out before it.
func (r *repeats) admit(text string, now time.Time) (ok bool, suppressed int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byText == nil || len(r.byText) > maxTexts {
		r.byText = map[string]repeat{}
	}
	seen := r.byText[text]
	if now.Sub(seen.since) >= repeatWindow {
		seen, suppressed = repeat{since: now}, max(seen.count-repeatBurst, 0)
	}
	seen.count++
	r.byText[text] = seen
	return seen.count <= repeatBurst, suppressed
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
