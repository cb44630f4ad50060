package planner

import (
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// unexported describes the records of the transactions that are open in a shard's captured state, or returns "".
// A restore aborts them, and exports only the records behind them.
func unexported(captured *participant.State) string {
	var first, next meta.Offset = meta.MaxOffset, 0
	for _, o := range captured.Open() {
		if o.First < o.Next {
			first, next = min(first, o.First), max(next, o.Next)
		}
	}
	if next == 0 {
		return ""
	}
	return fmt.Sprintf("; the export may hold only a part of the transactions that were open at offsets %d to %d, which are aborted", first, next-1)
}

// findTorn notes whether a shard may hold a part of a transaction whose other parts the plan lacks.
func (c *checker) findTorn(ctx context.Context, sh *Shard) error {
	// After a loss, which the round before has found, no snapshot is atomic.
	atomic := c.Snapshot != nil && !c.Snapshot.NotAtomic && (c.opts.Known == nil || len(c.opts.Known.Losses) == 0)
	captured := atomic && sh.Captured != nil && sh.Chosen == markOf(*sh.Captured) && sh.tail == nil && (c.Exact || sh.Changed == nil)
	if !c.transactions || !c.opts.Goal.restores() || sh.Mark == 0 || sh.Of.Stream.Internal() || captured && c.Exact {
		return nil
	}
	if sh.Plain = sh.known != nil && sh.known.Plain && sh.known.ID() == sh.Chosen && sh.Changed == nil; sh.Plain {
		return nil
	}
	m, err := sh.manifest(ctx, c.store)
	if err == nil {
		t, failed := replica.DecodeTransactions(m.State)
		sh.Plain = t == nil && failed == nil
		sh.torn, err = t != nil && (!captured || len(t.Open()) > 0), failed // A later decision may commit what was open.
	}
	if damaged(err) {
		sh.torn, err = true, nil
	}
	return err
}

func (p *Plan) reportTorn() {
	if p.opts.Goal.restores() && p.Exact && p.Snapshot.NotAtomic {
		p.note("snapshot %s is not atomic, so some groups and queues may be ahead of their output", p.Snapshot.ID)
	}
	if p.torn > noticesShown {
		p.note("%d more shards may hold a part of a torn transaction", p.torn-noticesShown)
	}
	if p.torn > 0 {
		p.note("transactions that were committed with the acknowledgement archive are whole; %s", p.newestAtomic())
	}
}

func (p *Plan) newestAtomic() string {
	for _, s := range slices.Backward(p.Snapshots) {
		if !s.NotAtomic {
			return fmt.Sprintf("so are all after a restore with --snapshot %s, which is the newest atomic one", s.ID)
		}
	}
	return "no snapshot is atomic"
}
