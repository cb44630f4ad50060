package queue

import (
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // The first only moves the contents of pools aside.
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// Rows: Q7
func TestAMillionDelayedRecordsBetweenOthersTakeLittleSpace(t *testing.T) {
	const now = 1e15
	count, random := meta.Offset(1_000_000), rand.New(rand.NewPCG(1, 2))
	if testing.Short() {
		count /= 10
	}
	position := replica.Position{Queue: &replica.Queue{Settings: Settings{}.stored()}}
	before, m := liveHeap(), newMachine(0, State{Position: position}, 0, mutations{})
	for tail := meta.Offset(1000); tail <= 2*count; tail += 1000 {
		for offset, ok := m.peek(now, tail); ok; offset, ok = m.peek(now, tail) {
			if due := meta.Micros(offset%2) * (now + 1 + meta.Micros(random.Int64N(1e13))); m.admit(now, 0, due, 0) {
				m.settle(now, m.lease(now), &Settlement{Action: Ack})
			}
		}
		position = position.WithProgress(m.flush(), 0, tail, now)
		m.committed(now)
	}
	each := float64(liveHeap()-before) / float64(count)
	stored := len(entry.AppendRanges(position.Queue.Schedule.AppendTo(nil), position.Queue.Ranges))
	t.Logf("%.1f bytes of memory for each record, and %d bytes of stored state", each, stored)
	if waiting := position.Unfinished(0, m.cursor); waiting != uint64(count) || each > 64 || stored > 8<<10 {
		t.Errorf("%d records wait, want %d in at most 64 bytes each and 8 KiB of state", waiting, count)
	}
}
