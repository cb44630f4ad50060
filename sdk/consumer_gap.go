package sdk

// gap is a range of offsets without a record for the group, such as those of an aborted transaction. The position
// has to pass it. Otherwise the group would seem to have missed records once the gap is trimmed.
type gap struct {
	first   uint64 // The offset after the record before it, or 0 if this owner has delivered none.
	end     uint64
	lineage uint64
}

// passGap notes that the caller has finished every record below an offset. It runs in the ranging goroutine.
func (s *ownedShard) passGap(end, lineage uint64) {
	first := s.processed.Load()
	if end <= first {
		return
	}
	if last := s.gap.Load(); last != nil && last.end == first {
		first = last.first
	}
	s.gap.Store(&gap{first: first, end: end, lineage: lineage})
	s.lineage.Store(lineage)
	s.processed.Store(end)
}

// committableGap returns the latest gap if the caller has committed all records before it, and otherwise nil.
func (s *ownedShard) committableGap() *gap {
	g, committed := s.gap.Load(), s.committed.Load()
	if g == nil || committed < g.first || committed >= g.end {
		return nil
	}
	// A transaction sets committed before it ends, so busy is read second. It stays above 0 after a failure.
	if s.busy.Load() > 0 || s.rewound.Load() {
		return nil
	}
	return g
}
