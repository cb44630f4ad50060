package verify

import (
	"fmt"
	"math/bits"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Audit is what one read of a stream, from its start, has seen.
type Audit struct {
	stream *Stream
	reader string
	final  bool

	found   Verdict
	trails  []trail  // by producer
	offsets []uint64 // by shard: the least that may come next
}

// trail is what was seen of one producer.
type trail struct {
	seen   set
	late   set      // came behind a later one in their shard
	next   []uint64 // by shard: the least sequence that is not late
	places uint64   // as in Ledger; of a final audit only
}

// Audit begins the audit of a read that may run beside the producers. Findings name the reader.
func (s *Stream) Audit(reader string) *Audit {
	a := &Audit{stream: s, reader: reader, trails: make([]trail, len(s.Ledgers)), offsets: make([]uint64, s.Shards)}
	for i := range a.trails {
		a.trails[i].next = make([]uint64, s.Shards)
	}
	return a
}

// FinalAudit begins the audit of the read-back. The ledgers must not change any more. It alone
// counts what is verified, and checks that records are where they were acknowledged.
func (s *Stream) FinalAudit() *Audit {
	a := s.Audit("the read-back")
	a.final = true
	return a
}

// See takes the next record, and reports whether it is one of the stream's, intact and new.
func (a *Audit) See(at driver.Position, value []byte) (Stamp, bool) {
	s, intact := Open(value)
	i := s.Producer - a.stream.First
	switch {
	case !intact:
		a.wrongAt(&a.found.Corrupt, at, "a value with a wrong checksum")
	case s.Run != a.stream.Run:
		a.wrongAt(&a.found.Resurrected, at, "a record of the deleted stream of that name")
	case i >= uint32(len(a.trails)) || at.Shard >= uint32(len(a.offsets)) || s.Sequence >= a.stream.Ledgers[i].Sent():
		a.wrongAt(&a.found.Invented, at, "a record that was not sent there")
	case !a.trails[i].seen.add(s.Sequence):
		a.wrongAt(&a.found.Repeated, at, "a record for the second time")
	default:
		a.place(i, s.Sequence, at)
		return s, true
	}
	return s, false
}

func (a *Audit) place(producer uint32, sequence uint64, at driver.Position) {
	t := &a.trails[producer]
	if sequence < t.next[at.Shard] {
		t.late.add(sequence) // wrong only if it was acknowledged, which may not be known yet
	} else {
		t.next[at.Shard] = sequence + 1
		if at.Offset < a.offsets[at.Shard] {
			a.wrongAt(&a.found.Reordered, at, "offsets that do not rise")
		}
	}
	a.offsets[at.Shard] = at.Offset + 1
	if a.final && a.stream.Ledgers[producer].placed.has(sequence) {
		t.places += fingerprint(sequence, at)
	}
}

// Close ends the audit. Every record that was acknowledged before the mark must have been
// seen; with a nil mark, as for a read that was cut short, none must.
func (a *Audit) Close(m Mark) Verdict {
	misplaced := uint64(0)
	for p := range a.trails {
		l, t, owed := &a.stream.Ledgers[p], &a.trails[p], uint64(0)
		if p < len(m) {
			owed = m[p]
		}
		l.mu.Lock()
		for i := range max(t.seen.end(), l.acked.end()) {
			seen, acked, refused := t.seen.word(i), l.acked.word(i), l.refused.word(i)
			a.wrongBits(&a.found.Lost, p, i, acked&below(owed, i)&^seen, "missing, though it was acknowledged")
			a.wrongBits(&a.found.Reordered, p, i, acked&t.late.word(i), "behind a later one")
			a.wrongBits(&a.found.Invented, p, i, refused&seen, "stored, though it was refused")
			if a.final {
				a.found.Verified += uint64(bits.OnesCount64(seen & acked))
				a.found.Stored += uint64(bits.OnesCount64(seen &^ acked &^ refused))
			}
		}
		if t.places != l.places {
			misplaced++
		}
		l.mu.Unlock()
	}
	if a.final && m != nil && misplaced > 0 && a.found.Wrong() == 0 { // anything else moves records too
		a.found.Reordered += misplaced
		a.note("records at other offsets than they were acknowledged with")
	}
	return a.found
}

// Compare holds what this reader was shown against a complete read-back, before Close: a
// record of unknown outcome that anybody has seen is stored for good.
func (a *Audit) Compare(final *Audit) {
	for p := range a.trails {
		seen, l := &a.trails[p].seen, &a.stream.Ledgers[p]
		for i := range seen.end() {
			gone := seen.word(i) &^ final.trails[p].seen.word(i) &^ l.acked.word(i) &^ l.refused.word(i)
			a.wrongBits(&a.found.Lost, p, i, gone, "stored, and in the end it was gone")
		}
	}
}

func (a *Audit) wrongAt(counter *uint64, at driver.Position, what string) {
	if *counter++; *counter == 1 {
		a.note(fmt.Sprintf("%s at offset %d of shard %d", what, at.Offset, at.Shard))
	}
}

// wrongBits counts the records in word i of a producer.
func (a *Audit) wrongBits(counter *uint64, producer int, i, word uint64, how string) {
	if word != 0 && *counter == 0 {
		a.note(fmt.Sprintf("record %d of producer %d %s", 64*i+uint64(bits.TrailingZeros64(word)), a.stream.First+uint32(producer), how))
	}
	*counter += uint64(bits.OnesCount64(word))
}

func (a *Audit) note(what string) {
	a.found.Examples = append(a.found.Examples, fmt.Sprintf("%s of %s found %s", a.reader, a.stream.Name, what))
}
