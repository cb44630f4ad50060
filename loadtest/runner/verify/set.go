package verify

import "math"

// set is a bitmap of sequence numbers that takes no room for a full beginning.
type set struct {
	full  uint64   // so many words have every bit set
	words []uint64 // those that follow
}

// word has the bits of the numbers from 64*i to 64*i+63.
func (s *set) word(i uint64) uint64 {
	switch {
	case i < s.full:
		return math.MaxUint64
	case i-s.full < uint64(len(s.words)):
		return s.words[i-s.full]
	}
	return 0
}

// end is the index behind the last word that is not zero.
func (s *set) end() uint64 { return s.full + uint64(len(s.words)) }

func (s *set) has(n uint64) bool { return s.word(n/64)&(1<<(n%64)) != 0 }

// add reports whether n is new.
func (s *set) add(n uint64) bool {
	if s.has(n) {
		return false
	}
	for s.end() <= n/64 {
		s.words = append(s.words, 0)
	}
	s.words[n/64-s.full] |= 1 << (n % 64)
	for len(s.words) > 0 && s.words[0] == math.MaxUint64 {
		s.full++
		if len(s.words) == 1 {
			s.words = s.words[:0] // keeps the room
		} else {
			s.words = s.words[1:]
		}
	}
	return true
}

// below is word i of the set of all numbers below n.
func below(n, i uint64) uint64 {
	if n <= 64*i {
		return 0
	}
	return 1<<min(n-64*i, 64) - 1
}
