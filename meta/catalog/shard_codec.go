package catalog

import (
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
)

// scanShard parses a shard's row without reflection, because starts and health checks read all of them.
// It reports false unless the row is exactly what encode writes and has no escaped character. The general
// decoder then decides.
func scanShard(value []byte) (w shardWire, ok bool) {
	s := rowScanner{rest: string(value), ok: len(value) <= MaxRow}
	s.expect(`{"level":1`)
	w.Level = 1
	w.Shard = s.text(`,"shard":"`)
	w.State = ShardState(s.text(`,"state":"`))
	w.Lineage = meta.Lineage(s.number(`,"lineage":`))
	w.Epoch = meta.Epoch(s.number(`,"epoch":`))
	if s.accept(`,"base":`) {
		w.Base = &baseWire{
			Through: meta.LSN(s.number(`{"through":`)), Lineage: meta.Lineage(s.number(`,"lineage":`)),
			Mark: meta.LSN(s.number(`,"mark":`)), Next: meta.Offset(s.optional(`,"next":`)),
		}
		s.expect("}")
	}
	w.Committed = meta.LSN(s.number(`,"committed":`))
	if s.accept(`,"leader":`) {
		w.Leader = new(s.member())
	}
	w.Boot = meta.BootNonce(s.optional(`,"boot":`))
	if s.accept(`,"members":[`) {
		w.Members = make([]memberWire, 0, 3)
		for more := true; more; more = s.accept(",") {
			w.Members = append(w.Members, s.member())
		}
		s.expect("]")
	}
	w.End = meta.LSN(s.optional(`,"end":`))
	w.NextExpiry = meta.Micros(s.optional(`,"next_expiry":`))
	w.Moves = s.optional(`,"moves":`)
	return w, s.ok && s.rest == "}" && w.NextExpiry >= 0
}

// rowScanner consumes a row from the front. After a mismatch, ok is false and its results mean nothing.
type rowScanner struct {
	rest string
	ok   bool
}

func (s *rowScanner) accept(prefix string) (found bool) {
	s.rest, found = strings.CutPrefix(s.rest, prefix)
	return found && s.ok
}

func (s *rowScanner) expect(prefix string) { s.ok = s.accept(prefix) }

// run consumes the longest run of bytes between two values, up to a quote or a backslash.
func (s *rowScanner) run(low, high byte) (run string) {
	n := 0
	for ; n < len(s.rest); n++ {
		if c := s.rest[n]; c < low || c > high || c == '"' || c == '\\' {
			break
		}
	}
	run, s.rest = s.rest[:n], s.rest[n:]
	return run
}

// text returns a copy, so that a name in memory does not keep the whole row.
func (s *rowScanner) text(prefix string) string {
	s.expect(prefix)
	defer s.expect(`"`)
	return strings.Clone(s.run(' ', '~'))
}

func (s *rowScanner) number(prefix string) uint64 {
	s.expect(prefix)
	digits := s.run('0', '9')
	n, err := strconv.ParseUint(digits, 10, 64)
	s.ok = s.ok && err == nil && (digits[0] != '0' || len(digits) == 1)
	return n
}

// optional reads a number that is omitted if it is zero.
func (s *rowScanner) optional(prefix string) (n uint64) {
	if s.accept(prefix) {
		n = s.number("")
		s.ok = s.ok && n != 0
	}
	return n
}

func (s *rowScanner) member() memberWire {
	m := memberWire{Broker: meta.BrokerID(s.text(`{"broker":"`)), Storage: s.text(`,"storage":"`)}
	s.expect("}")
	return m
}
