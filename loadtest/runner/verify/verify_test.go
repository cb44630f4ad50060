package verify

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// The bitmaps against the obvious way, on a read that is damaged here and there.
func TestAuditAgreesWithAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 400).Draw(t, "records")
		answers, read := make([]driver.Answer, n), make([]int, n)
		for i := range n {
			answers[i], read[i] = driver.Answer{Outcome: driver.Acked, At: driver.Position{Offset: driver.NoOffset}}, i
		}
		some := rapid.SliceOf(rapid.IntRange(0, n-1))
		for _, i := range some.Draw(t, "not acknowledged") {
			answers[i].Outcome = rapid.SampledFrom([]driver.Outcome{driver.Unknown, driver.Refused}).Draw(t, "outcome")
		}
		for _, i := range some.Draw(t, "replaced") {
			read[i] = rapid.IntRange(0, n+1).Draw(t, "by")
		}
		owed := rapid.IntRange(0, n).Draw(t, "owed")

		s := Stream{Stream: driver.Stream{Shards: 1}, Ledgers: make([]Ledger, 1)}
		s.Ledgers[0].Sending(n)
		s.Ledgers[0].Settle(answers)
		a, value := s.FinalAudit(), make([]byte, StampSize)
		for offset, sequence := range read {
			Stamp{Sequence: uint64(sequence)}.Seal(value)
			a.See(driver.Position{Offset: uint64(offset)}, value)
		}
		got := a.Close(Mark{uint64(owed)})
		got.Examples = nil
		if diff := cmp.Diff(obvious(answers, read, owed), got); diff != "" {
			t.Fatal(diff)
		}
	})
}

func obvious(answers []driver.Answer, read []int, owed int) (v Verdict) {
	seen, highest := map[int]bool{}, 0
	for _, n := range read {
		switch {
		case n >= len(answers):
			v.Invented++
			continue
		case seen[n]:
			v.Repeated++
		case answers[n].Outcome == driver.Refused:
			v.Invented++
		case answers[n].Outcome == driver.Unknown:
			v.Stored++
		default:
			if v.Verified++; n < highest {
				v.Reordered++
			}
		}
		seen[n], highest = true, max(highest, n)
	}
	for n, a := range answers[:owed] {
		if a.Outcome == driver.Acked && !seen[n] {
			v.Lost++
		}
	}
	return v
}

func TestASetInOrderDoesNotGrow(t *testing.T) {
	var s set
	for n := range uint64(100_000) {
		s.add(n)
	}
	if cap(s.words) > 4 || !s.has(99_999) || s.has(100_000) {
		t.Errorf("%d full words and room for %d", s.full, cap(s.words))
	}
}

func TestARecordOfAnotherStreamIsInvented(t *testing.T) {
	s := Stream{Stream: driver.Stream{Shards: 1}, First: 5, Ledgers: make([]Ledger, 1)}
	s.Ledgers[0].Sending(1)
	a, value := s.Audit("a reader"), make([]byte, StampSize)
	for _, producer := range []uint32{4, 5, 6} {
		Stamp{Producer: producer}.Seal(value)
		a.See(driver.Position{}, value)
	}
	if v := a.Close(nil); v.Invented != 2 {
		t.Errorf("%+v", v)
	}
}

func FuzzStamp(f *testing.F) {
	f.Add(make([]byte, 40), uint64(7), uint(300))
	f.Add([]byte("short"), uint64(0), uint(0))
	f.Fuzz(func(t *testing.T, rest []byte, n uint64, bit uint) {
		Open(rest)
		value, want := append(make([]byte, StampSize), rest...), Stamp{uint32(n), uint32(n >> 32), ^n, 5}
		want.Seal(value)
		if got, ok := Open(value); !ok || got != want {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		value[bit/8%uint(len(value))] ^= 1 << (bit % 8)
		if _, ok := Open(value); ok {
			t.Fatal("a flipped bit went unnoticed")
		}
	})
}
