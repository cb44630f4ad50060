package restore

import (
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/segment"
)

// assumedReplicas is used if neither the bucket nor the operator says how many replicas a shard had.
const assumedReplicas = 3

// readAhead is about how many bytes of entries are read from a log at once.
const readAhead = 1 << 20

// tails returns the committed part of each shard's most recent log.
func (o *oldLogs) tails(replicas int) (tails []planner.Tail) {
	for id, list := range o.replicas {
		best := list[0]
		t := planner.Tail{Shard: id, Lineage: best.State.Lineage(), First: meta.MaxOffset}
		t.ConfirmedMark, t.ConfirmedNext = best.State.ConfirmedManifest()
		end := committed(list, max(replicas, len(list))/2+1)
		for e, err := range entries(list) {
			if err != nil || e.LSN > end {
				end = min(end, e.LSN-1)
				break
			}
			t.First = min(t.First, e.Offset)
			if !slices.Contains([]entry.Kind{entry.Open, entry.Close, entry.Mark, entry.Confirm}, e.Kind) {
				t.Changed = e.LSN
			}
		}
		if t.State = best.State.StateAt(end); t.State.LSN() > end {
			t.State = stateBefore(list, t.State, end)
		}
		t.Bytes = func(from meta.LSN) int64 { return best.log.BytesFrom(best.Number, from) }
		t.Batches = func(r tiering.OffsetRange) iter.Seq2[entry.Entry, error] { return batches(list, r) }
		if t.State != nil && t.First != meta.MaxOffset {
			tails = append(tails, t)
		} else { // The plan still has to say whether the stream is deleted.
			tails = append(tails, planner.Tail{Shard: id, Lineage: t.Lineage, State: new(replica.State)})
		}
	}
	return tails
}

// stateBefore makes the state at an LSN from a later one, because the entry after it cannot be read.
func stateBefore(list []oldReplica, later *replica.State, lsn meta.LSN) *replica.State {
	for e, err := range entries(list) {
		next := e.Offset
		if err == nil && e.Kind == entry.Batch {
			next, err = segment.NextOffset(&e)
		}
		if err == nil && e.LSN == lsn {
			return replica.SalvageState(later, lsn, lsn+1, next, e.Time)
		}
	}
	return nil
}

// committed returns the last LSN of the first replica that is known to be committed: any replica has seen
// it commit, or a quorum has it. With a quorum's logs at hand, no election could have chosen another entry.
func committed(list []oldReplica, quorum int) (end meta.LSN) {
	var shared []meta.LSN
	for _, r := range list {
		common := r.sharedWith(list[0])
		shared, end = append(shared, common), max(end, min(common, r.State.Commit()))
	}
	slices.Sort(shared)
	if len(shared) >= quorum {
		end = max(end, shared[len(shared)-quorum])
	}
	return end
}

// sharedWith returns the LSN up to which two logs are known to be the same. An epoch has one leader, so they
// are as far as both have entries of one epoch.
func (r oldReplica) sharedWith(other oldReplica) meta.LSN {
	if r.State.Lineage() != other.State.Lineage() {
		return 0
	}
	end := func(d *replica.Durable, epoch meta.Epoch) (last meta.LSN) {
		last = d.Last()
		for _, start := range slices.Backward(d.Vector()) {
			if start.Epoch == epoch {
				return last
			}
			last = start.LSN - 1
		}
		return 0
	}
	var shared meta.LSN
	for _, start := range r.State.Vector() {
		shared = max(shared, min(end(r.State, start.Epoch), end(other.State, start.Epoch)))
	}
	return shared
}

// entries yields the log of the first replica. It takes from the others what that has dropped or cannot
// read. An entry that no log can provide has only its LSN and an error, and the walk goes on.
func entries(list []oldReplica) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		at, _ := list[0].log.Bounds(list[0].Number)
		for _, r := range list[1:] {
			if start, _ := r.log.Bounds(r.Number); start < at && r.sharedWith(list[0])+1 >= at {
				at = start
			}
		}
		for at <= list[0].State.Last() {
			page, err := readAny(list, at)
			for _, e := range page {
				if at++; !yield(e, err) {
					return
				}
			}
		}
	}
}

func readAny(list []oldReplica, at meta.LSN) ([]entry.Entry, error) {
	for _, r := range list {
		for _, most := range []int{readAhead, 1} {
			page, _ := r.log.Read(r.Number, at, most)
			shared := r.sharedWith(list[0])
			if page = slices.DeleteFunc(page, func(e entry.Entry) bool { return e.LSN > shared }); len(page) > 0 {
				return page, nil
			}
		}
	}
	return []entry.Entry{{Header: entry.Header{LSN: at}}}, meta.Errorf(meta.ErrCorrupt, "no log has a readable entry at LSN %d of shard %s", at, list[0].ID)
}

// batches yields the batches with the records of a range, and the errors of [entries] before its end.
func batches(list []oldReplica, r tiering.OffsetRange) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		for e, err := range entries(list) {
			var next meta.Offset
			if err == nil && e.Kind == entry.Batch {
				next, err = segment.NextOffset(&e)
			}
			if (err != nil || next > r.First) && !yield(e, err) || next >= r.Next {
				return
			}
		}
	}
}
