package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/participant"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/transaction"
)

// keepChunksOfUnreached gives the streams of aborted ranges their newest marks if their shards get theirs, because
// the newest state of a shard may name chunks that were stored after the snapshot.
func (p *Plan) keepChunksOfUnreached() {
	if !p.Exact || p.opts.Captured || p.isCopy() || len(p.Snapshot.Missing) == 0 {
		return
	}
	chunks := map[meta.StreamName]*stream{}
	for _, m := range p.Snapshot.Missing {
		chunks[participant.ChunkStream(m.Shard)] = nil
	}
	for _, s := range p.byID { // Of several incarnations, take the snapshot's, or else the newest.
		held, needed := chunks[s.name]
		newest := (s.leftOut == nil || !s.leftOut.Discarded) && (held == nil || held.captured == nil && held.incarnation < s.incarnation)
		if needed && (s.captured != nil || newest) {
			chunks[s.name] = s
		}
	}
	for _, s := range chunks {
		switch {
		case s == nil:
		case s.captured == nil:
			created := catalog.StreamRow{Name: s.name, Incarnation: s.incarnation, Shards: 1, Created: meta.Micros(s.incarnation)}
			s.recorded = cmp.Or(s.recorded, &created)
			s.captured, s.shard(0).Captured, s.shard(0).unreached = s.recorded, new(catalog.Base), true
		case s.bases.Generation <= p.Snapshot.ID.Generation: // After a restore, the newest mark may lack the snapshot's chunks.
			s.shard(0).unreached = true
		}
	}
}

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
