package reader

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

const (
	// maxTimeMaps bounds the cache. A map takes up to 3 KiB.
	maxTimeMaps = 4096
	// maxTimeRanges bounds the length of a map.
	maxTimeRanges = 128
)

// shardLineage names a sequence of records that only grows at its end.
type shardLineage struct {
	id      meta.ShardID
	lineage meta.Lineage
	from    meta.Offset // It is 0 if the sequence begins at the shard's start.
}

// timeMap is what earlier searches have learned about the create times of a shard: ranges in the
// order of their offsets, each with an upper bound. Trims and compaction only remove records, so a
// bound never becomes wrong. The offsets before and between the ranges have been trimmed.
type timeMap []tiering.TimedRange

// end returns the offset from which nothing is known.
func (m timeMap) end() meta.Offset {
	if len(m) == 0 {
		return 0
	}
	return m[len(m)-1].Next
}

// from returns a copy without the offsets below start.
func (m timeMap) from(start meta.Offset) timeMap {
	m = slices.DeleteFunc(slices.Clone(m), func(r tiering.TimedRange) bool { return r.Next <= start })
	if len(m) > 0 {
		m[0].First = max(m[0].First, start)
	}
	return m
}

// add appends a range. If the map is full, it joins the two neighbours that are shortest together.
func (m timeMap) add(r tiering.TimedRange) timeMap {
	if m = append(m, r); len(m) <= maxTimeRanges {
		return m
	}
	best := 0
	for i := range len(m) - 1 {
		if m[i+1].Next-m[i].First < m[best+1].Next-m[best].First {
			best = i
		}
	}
	m[best].Next, m[best].Largest = m[best+1].Next, max(m[best].Largest, m[best+1].Largest)
	return slices.Delete(m, best+1, best+2)
}
