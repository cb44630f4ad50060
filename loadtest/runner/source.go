package runner

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// The most that is made and sent in one go: little enough to stay in the processor's cache.
const (
	burstBytes   = 64 << 10
	burstRecords = 256
)

// newFilling makes the bytes that a load's values are cut from, one after the other. It is
// longer than a batch, so that compression finds no value twice.
func newFilling(l *workload.Load, seed uint64) []byte {
	size := int(max(512<<10, l.BatchBytes) + 2*l.Size.Max)
	random := rand.New(rand.NewPCG(seed, 0))
	filling := make([]byte, 0, size+256)
	paths := []string{"orders", "users", "carts", "search", "invoices", "sessions"}
	for len(filling) < size {
		if l.Payload == "text" {
			filling = fmt.Appendf(filling, `{"level":"info","host":"web-%d","method":"GET","path":"/%s/%d","status":200,"micros":%d,"trace":"%08x"}`+"\n",
				random.IntN(20), paths[random.IntN(len(paths))], random.IntN(1e5), random.IntN(1e4), random.Uint32())
		} else {
			filling = binary.LittleEndian.AppendUint64(filling, random.Uint64())
		}
	}
	return filling
}

// source makes the records of one producer.
type source struct {
	load    *load
	random  *rand.Rand
	zipf    *rand.Zipf // nil: keys are uniform
	at      int        // in the filling
	buffer  []byte
	records []driver.Record
}

func newSource(l *load, seed uint64, producer uint32) source {
	s := source{load: l, random: rand.New(rand.NewPCG(seed, 1+uint64(producer)))}
	s.at = s.random.IntN(len(l.filling))
	if l.Keys.Distribution == "zipf" {
		s.zipf = rand.NewZipf(s.random, 1.1, 1, l.Keys.Count-1)
	}
	return s
}

// next makes a burst of at least one and at most n records, not yet stamped. They are valid
// until the next call.
func (s *source) next(n int) []driver.Record {
	l := s.load
	s.buffer, s.records = s.buffer[:0], s.records[:0]
	for len(s.records) < n && len(s.buffer) < burstBytes {
		size := l.Size.Draw(s.random)
		if s.at+size > len(l.filling) {
			s.at = 0
		}
		s.buffer = append(s.buffer, l.filling[s.at:s.at+size]...)
		s.at += size
		r := driver.Record{Value: s.last(size)}
		if l.Keys.Count > 0 {
			s.buffer = binary.BigEndian.AppendUint64(s.buffer, s.key())
			r.Key = s.last(8)
		}
		s.records = append(s.records, r)
	}
	return s.records
}

func (s *source) last(n int) []byte {
	end := len(s.buffer)
	return s.buffer[end-n : end : end]
}

func (s *source) key() uint64 {
	if s.zipf != nil {
		return s.zipf.Uint64()
	}
	return s.random.Uint64N(s.load.Keys.Count)
}
