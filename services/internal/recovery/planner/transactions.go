package planner

import (
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/transaction"
	"github.com/varve-io/varve/services/internal/transaction/participant"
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

// findTorn names the shards that may hold a part of a transaction whose other parts the plan lacks.
func (p *Plan) findTorn(ctx context.Context) error {
	if p.opts.Torn && p.Exact && p.Snapshot != nil && p.Snapshot.NotAtomic {
		p.Notices = append(p.Notices, fmt.Sprintf("snapshot %s is not atomic, so some groups and queues may be ahead of their output", p.Snapshot.ID))
	}
	used := false
	for id := range p.byID {
		used = used || id.name == meta.InternalStream(transaction.LogName)
	}
	if !used || !p.opts.Torn {
		return nil
	}
	shards := p.UserShards()
	atomic := p.Snapshot != nil && !p.Snapshot.NotAtomic && len(p.Archive.Losses) == 0
	if err := forEach(ctx, parallel, shards, func(ctx context.Context, sh *Shard) error {
		captured := atomic && sh.Captured != nil && sh.chosen == markOf(*sh.Captured) && sh.tail == nil
		if captured && p.Exact {
			return nil
		}
		m, err := p.manifest(ctx, sh)
		if err == nil {
			t, failed := replica.DecodeTransactions(m.State)
			sh.torn, err = t != nil && (!captured || len(t.Open()) > 0), failed // A later decision may commit what was open.
		}
		if damaged(err) {
			sh.torn, err = true, nil
		}
		return err
	}); err != nil {
		return err
	}
	before := len(p.Notices)
	for _, sh := range shards {
		if sh.torn {
			p.Notices = append(p.Notices, fmt.Sprintf("shard %s may hold a part of a torn transaction", sh.id))
		}
	}
	if len(p.Notices) > before {
		p.Notices = append(p.Notices, "transactions that were committed with the acknowledgement archive are whole; "+p.newestAtomic())
	}
	return nil
}

func (p *Plan) newestAtomic() string {
	for _, s := range slices.Backward(p.Snapshots) {
		if !s.NotAtomic {
			return fmt.Sprintf("so are all after a restore with --snapshot %s, which is the newest atomic one", s.ID)
		}
	}
	return "no snapshot is atomic"
}
