package verify

import (
	"sync"
	"sync/atomic"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Ledger is what one producer was told. The zero value is empty.
type Ledger struct {
	sent atomic.Uint64

	mu      sync.Mutex
	settled uint64    // records before this one have their outcome
	count   [3]uint64 // by outcome
	acked   set
	refused set
	placed  set    // acknowledged with an offset
	places  uint64 // the sum of their fingerprints
}

// Sending notes that n more records are about to be sent.
func (l *Ledger) Sending(n int) { l.sent.Add(uint64(n)) }

// Sent is the number of records that were.
func (l *Ledger) Sent() uint64 { return l.sent.Load() }

// Settle notes the outcomes of the next records, in the order of their sequence numbers.
func (l *Ledger) Settle(answers []driver.Answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range answers {
		a := &answers[i]
		switch a.Outcome {
		case driver.Acked:
			l.acked.add(l.settled)
			if a.At.Offset != driver.NoOffset {
				l.placed.add(l.settled)
				l.places += fingerprint(l.settled, a.At)
			}
		case driver.Refused:
			l.refused.add(l.settled)
		}
		l.count[a.Outcome]++
		l.settled++
	}
}

// fingerprint stands for "this record is at this place". Sums of them are compared, so that
// no offset has to be kept. It mixes as SplitMix64 does.
func fingerprint(sequence uint64, at driver.Position) uint64 {
	x := sequence*0x9e3779b97f4a7c15 + at.Offset<<8 + uint64(at.Shard) + 1
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Stream is what was written to one stream.
type Stream struct {
	driver.Stream
	Run     uint32   // that its stamps bear
	First   uint32   // the number of its first producer; the others follow
	Ledgers []Ledger // by producer
}

// Outcomes counts the records that were acknowledged, refused, and neither.
func (s *Stream) Outcomes() (v Verdict) {
	for i := range s.Ledgers {
		l := &s.Ledgers[i]
		l.mu.Lock()
		v.Acked += l.count[driver.Acked]
		v.Refused += l.count[driver.Refused]
		v.Unknown += l.count[driver.Unknown]
		l.mu.Unlock()
	}
	return v
}

// Mark says, by producer, how many records had their outcome at some moment.
type Mark []uint64

// Mark is that of now.
func (s *Stream) Mark() Mark {
	m := make(Mark, len(s.Ledgers))
	for i := range s.Ledgers {
		l := &s.Ledgers[i]
		l.mu.Lock()
		m[i] = l.settled
		l.mu.Unlock()
	}
	return m
}
