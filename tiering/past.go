package tiering

import (
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// PastShard is a [Manifest] without its lists, and what they add up to.
type PastShard struct {
	Manifest
	SegmentCount, Bytes uint64      // Bytes includes the records in slices
	Oldest              meta.Micros // no segment's or slice's last record is older; 0: there is none
	Newest              meta.Micros // the append time of the last record, or 0
	Removed             uint64      // how many offsets have no record any more; set by [Salvager.Measure]
}

func slim(m *Manifest) PastShard {
	out := PastShard{Manifest: *m}
	out.SegmentCount, out.Bytes = m.Count()
	if len(m.Older) > 0 {
		out.Oldest = m.Older[0].FirstTime
	} else if len(m.Segments) > 0 {
		out.Oldest = m.Segments[0].LastTime
	}
	if n := len(m.Segments); n > 0 {
		out.Newest = m.Segments[n-1].LastTime
	}
	out.State, out.Older, out.Segments = nil, nil, nil
	return out
}

// Loss is archived data that a restore cannot find.
type Loss struct {
	Shard   meta.ShardID // zero if it is not known which shards are affected
	Offsets OffsetRange  // zero if they are not known
	Why     string
}

func (l Loss) String() string {
	switch {
	case l.Shard == meta.ShardID{}:
		return l.Why
	case l.Offsets == OffsetRange{}:
		return fmt.Sprintf("shard %s: %s", l.Shard, l.Why)
	}
	return fmt.Sprintf("shard %s, offsets %d to %d: %s", l.Shard, l.Offsets.First, l.Offsets.Next-1, l.Why)
}

// countSlices adds a shard's packed records to its size and age, and returns the gaps among them.
func (p *Packs) countSlices(shard *PastShard) (losses []Loss) {
	entries := p.of(shard.Shard)
	extents, _ := shard.resolve(entries, shard.StartOffset, shard.NextOffset)
	for _, x := range extents {
		run := runOf(x)
		shard.Newest = max(shard.Newest, run.LastTime)
		if shard.Bytes += uint64(run.Size); shard.Oldest == 0 || run.LastTime < shard.Oldest {
			shard.Oldest = run.LastTime
		}
	}
	for _, r := range shard.Packed {
		for _, gap := range plan.Gaps(entries, r.Lineage, plan.Range{First: r.First, Next: r.Next}) {
			losses = append(losses, Loss{shard.Shard, OffsetRange{gap.First, gap.Next}, "no pack holds these records"})
		}
	}
	return losses
}
