package runner

import (
	"errors"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
)

// window is a producer's records in flight, in a ring.
//
//	        settled                    ledger.Sent()      settled+size
//	... done | burst | burst | burst | room ...          |
//
// The producer fills a burst's slots before it counts them as sent. An answer writes to its own
// slot and counts its burst down. Whoever gives a burst's last answer settles, in order, the
// bursts that are complete, and only that lets the producer use their slots again.
type window struct {
	clock
	stream   *stream
	producer int // of the stream
	ledger   *verify.Ledger
	size     uint64

	slots   []slot
	answers []driver.Answer // by slot
	mask    uint64          // from a sequence to its slot

	settling    sync.Mutex
	settled     atomic.Uint64
	freed       sync.Cond // of settling; a select would be a sixth of the work of ten thousand producers
	interrupted bool      // guarded by settling
}

// slot is a record in flight.
type slot struct {
	awaits   uint64        // its sequence + 1; 0 once it has its answer
	due      time.Duration // 0: not measured
	answered time.Duration // flat out, only the first slot of a burst has it
	bytes    int32
	first    int32 // the first slot of its burst

	// Of the first slot of a burst:
	count    int32
	left     atomic.Int32 // without an answer
	sent     time.Duration
	complete bool // guarded by settling
}

func newWindow(c clock, s *stream, producer, size int) *window {
	ring := uint64(1) << bits.Len(uint(size-1))
	w := &window{
		clock: c, stream: s, producer: producer, ledger: &s.Ledgers[producer], size: uint64(size),
		slots: make([]slot, ring), answers: make([]driver.Answer, ring), mask: ring - 1,
	}
	w.freed.L = &w.settling
	return w
}

// room waits until at least n more records may be sent, and returns how many; 0 once interrupted.
func (w *window) room(n uint64) uint64 {
	w.settling.Lock()
	defer w.settling.Unlock()
	for !w.interrupted {
		if room := w.settled.Load() + w.size - w.ledger.Sent(); room >= n {
			return room
		}
		w.freed.Wait()
	}
	return 0
}

func (w *window) interrupt() {
	w.settling.Lock()
	defer w.settling.Unlock()
	w.interrupted = true
	w.freed.Signal()
}

// beforeWrap is the longest burst that can begin with a sequence.
func (w *window) beforeWrap(sequence uint64) int { return len(w.slots) - int(sequence&w.mask) }

// open takes the slots of a burst.
func (w *window) open(sequence uint64, n int, now time.Duration) []slot {
	first := int(sequence & w.mask)
	burst := w.slots[first : first+n]
	for i := range burst {
		burst[i].awaits, burst[i].first = sequence+uint64(i)+1, int32(first)
	}
	burst[0].count, burst[0].sent = int32(n), now
	burst[0].left.Store(int32(n))
	return burst
}

// answer is [driver.ProducerOptions.Answer].
func (w *window) answer(sequence uint64, a driver.Answer) {
	s, l := &w.slots[sequence&w.mask], w.stream.load
	if sequence >= w.ledger.Sent() || s.awaits != sequence+1 {
		l.stray.Add(1)
		return
	}
	s.awaits, w.answers[sequence&w.mask] = 0, a
	if l.Rate > 0 {
		s.answered = w.now()
	}
	if first := &w.slots[s.first]; first.left.Add(-1) == 0 {
		if l.Rate == 0 {
			first.answered = w.now()
		}
		l.account(w.burst(int(s.first))) // now: a stalled shard is not to hide what the others take
		w.settle(first)
	}
}

func (w *window) burst(first int) ([]slot, []driver.Answer) {
	end := first + int(w.slots[first].count)
	return w.slots[first:end], w.answers[first:end]
}

func (w *window) settle(completed *slot) {
	w.settling.Lock()
	defer w.settling.Unlock()
	completed.complete = true
	for {
		sequence := w.settled.Load()
		from := int(sequence & w.mask)
		if !w.slots[from].complete {
			break
		}
		w.slots[from].complete = false
		burst, answers := w.burst(from)
		w.ledger.Settle(answers)
		w.stream.history.appended(w.producer, sequence, burst, answers)
		w.settled.Add(uint64(len(burst)))
	}
	w.freed.Signal()
}

var errNoAnswer = errors.New("no answer came")

// abandon settles what is left, once no more answers can come.
func (w *window) abandon() {
	for n := w.settled.Load(); n < w.ledger.Sent(); n++ {
		if w.slots[n&w.mask].awaits != 0 {
			w.answer(n, driver.Answer{Outcome: driver.Unknown, Err: errNoAnswer})
		}
	}
}
