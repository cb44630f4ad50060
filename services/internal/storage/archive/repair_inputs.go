package archive

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/compaction"
	"github.com/varve-io/varve/tiering"
)

// findDamage returns the damaged ranges of an inspected shard, and lets the salvager use the inputs of compactions.
func (p *repair) findDamage(ctx context.Context, in *inspection, start meta.Offset) ([]tiering.Damage, error) {
	opts, m := &p.a.opts, in.manifest
	var inputs tiering.Inputs
	type batches = iter.Seq2[entry.Entry, error]
	if !in.stateLost { // Only the state says which null values are aborted.
		inputs.ApplyDeletes = func(ctx context.Context, values, deletes batches, within tiering.OffsetRange) (batches, error) {
			transactions, err := replica.DecodeTransactions(m.State)
			if err != nil {
				return nil, err
			}
			aborted, err := transactions.Aborted(within.First, within.Next, opts.Chunks(ctx, p.id))
			if err != nil {
				return nil, err
			}
			return compaction.Deleter{
				Codec:   &p.a.compactions.codec,
				Aborted: aborted, Stable: transactions.Stable(m.NextOffset),
			}.Apply(values, deletes)
		}
	}
	return p.salvager.FindDamageWith(ctx, m, in.audit, start, p.toRead(ctx, in, start), inputs)
}
