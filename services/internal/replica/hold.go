package replica

import "github.com/varve-io/varve/meta"

// JobHold is the lowest offset that a queue of a shard still needs. Every earlier record is finished in every queue,
// apart from those queues that let their jobs expire.
type JobHold struct {
	From  meta.Offset // It is [meta.MaxOffset] if no queue holds anything, and the tail if all jobs are finished.
	Queue string
}

// HoldsJobs reports whether the position is that of a queue for which retention waits.
func (p *Position) HoldsJobs() bool { return p.Queue != nil && !p.Queue.Settings.Options.ExpireJobs }

// JobHoldOf returns the hold of the queues among the positions of one shard.
func JobHoldOf(positions []Position) JobHold {
	hold := JobHold{From: meta.MaxOffset}
	for i := range positions {
		hold.add(&positions[i])
	}
	return hold
}

func (h *JobHold) add(p *Position) {
	if p.HoldsJobs() && p.Offset < h.From {
		h.From = p.Offset
		h.Queue = p.Group
	}
}

// JobHold returns the shard's hold. It holds both before and after the entries that are not committed yet, which
// may create or reset a queue.
func (d *Durable) JobHold() JobHold {
	hold := JobHoldOf(d.state.table.positions)
	if d.Last() == d.Commit() {
		return hold
	}
	for group := range d.over.byName().groups {
		pending := d.position(group)
		hold.add(&pending)
	}
	return hold
}
