package peer

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk/batch"
)

const (
	control = iota // messages without entries
	bulk
	lanes
)

// laneBytes bounds what waits in a lane. More is dropped: whoever sent it will send
// it again, when the other side is there to take it.
const laneBytes = 32 << 20

// lane is what waits to be sent to one broker, in order.
type lane struct {
	wake chan struct{} // holds one token: there is something

	mu    sync.Mutex
	queue []Message
	bytes int
	end   context.CancelFunc // of the stream that serves the lane; nil: none does
	post  func(Message) bool // of that stream
	taken bool               // it is sending messages, which none may overtake
	turn  uint64             // counts those streams
	over  bool               // nobody sends here any more
	idle  time.Time          // since when none does
}

func newLane() *lane { return &lane{wake: make(chan struct{}, 1), idle: time.Now()} }

// served reports whether a stream serves the lane, or did a moment ago.
func (l *lane) served() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end != nil || time.Since(l.idle) < lostAfter
}

func (l *lane) connected() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end != nil
}

// lostAfter is how long a connection may be away before its broker counts as lost.
const lostAfter = time.Second

func (l *lane) add(m Message) {
	size := m.size()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes > 0 && l.bytes+min(size, batch.MaxBatch) > laneBytes {
		return
	}
	if l.end != nil && len(l.queue) == 0 && !l.taken && l.post(m) {
		m.release()
		return
	}
	l.queue, l.bytes = append(l.queue, m), l.bytes+size
	poke(l.wake)
}

func poke(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// frameBytes is about how much one frame carries.
const frameBytes = 1 << 20

// take takes the next messages, as many as fit a frame and at least one if there is any.
// A stream whose turn is over gets none.
func (l *lane) take(turn uint64) []Message {
	l.mu.Lock()
	defer l.mu.Unlock()
	if turn != l.turn {
		poke(l.wake) // it may have taken the token of the one that serves now
		return nil
	}
	n, bytes := 0, 0
	for n < len(l.queue) && (n == 0 || bytes+l.queue[n].size() <= frameBytes) {
		bytes += l.queue[n].size()
		n++
	}
	l.taken = n > 0
	taken := l.queue[:n:n]
	l.queue, l.bytes = l.queue[n:], l.bytes-bytes
	if len(l.queue) == 0 {
		l.queue = nil
	} else {
		poke(l.wake)
	}
	return taken
}

// serve makes a stream the one that serves the lane; the one before ends. What waits
// was meant for whoever was there then: it goes.
func (l *lane) serve(end context.CancelFunc, post func(Message) bool) (turn uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.end != nil {
		l.end()
	}
	if l.over {
		end()
	}
	l.queue, l.bytes = nil, 0
	l.end, l.post = end, post
	l.turn++
	return l.turn
}

// leave ends a stream's service, unless another one has it already.
func (l *lane) leave(turn uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.turn == turn {
		l.end, l.queue, l.bytes, l.idle = nil, nil, 0, time.Now()
	}
}

// close ends the stream that serves the lane, and any that comes late.
func (l *lane) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.over = true
	if l.end != nil {
		l.end()
	}
}
