package planner

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// fork is the offset from which a shard's log and its archive differ, or [meta.MaxOffset].
type fork struct {
	shard meta.ShardID
	at    meta.Offset
}

// FindForks lowers [Plan.Continues] for the surviving logs that have committed other records than the archive has at
// the same offsets. Brokers write such logs if they were set back, and then ran while the bucket was unreachable.
func (p *Plan) FindForks(ctx context.Context) error {
	return p.batches(func(streams []*Stream) error {
		var doubtful []*Shard
		var entries []pack.Entry
		for _, s := range streams {
			for _, sh := range s.Shards {
				if p.mayHaveForked(sh) {
					doubtful = append(doubtful, sh)
					entries = append(entries, sh.Entries...)
				}
			}
		}
		v := salvager(p.source, p.Packs, entries)
		defer v.Close()
		find := func(ctx context.Context, sh *Shard) (fork, error) {
			at, err := p.findFork(ctx, v.Store(), sh)
			return fork{sh.Of, at}, err
		}
		for f, err := range tiering.Scan(ctx, p.bulk, slices.Values(doubtful), nil, find) {
			if damaged(err) { // The plan reports that loss.
				continue
			}
			if errors.Is(err, bucket.ErrRefused) {
				p.note("shard %s: its log cannot be compared with its archive: %v", f.shard, err)
				continue
			}
			if err != nil {
				return err
			}
			if f.at < p.Continues[f.shard] {
				p.Continues[f.shard] = f.at
				p.note("shard %s: from offset %d on, its log has other records than its archive, so the log's records are exported", f.shard, f.at)
			}
		}
		return nil
	})
}

// mayHaveForked reports whether a shard's log has committed records that it has not seen reach the archive,
// although the archive goes on.
func (p *Plan) mayHaveForked(sh *Shard) bool {
	t := p.tails[sh.Of]
	if t == nil || t.Lineage != sh.Chosen.Lineage || sh.Of.Stream.Internal() { // The timeline says where two lineages part.
		return false
	}
	return sh.Chosen.Mark > t.ConfirmedMark && t.ConfirmedNext < min(t.State.NextOffset(), p.Continues[sh.Of])
}

// findFork returns the offset of the log's first batch that the archive has with another append time, or
// [meta.MaxOffset]. A batch that compaction or a trim has removed from the archive proves nothing.
func (p *Plan) findFork(ctx context.Context, store *tiering.Store, sh *Shard) (meta.Offset, error) {
	m, err := store.LoadManifest(ctx, sh.Of, sh.Chosen)
	if err != nil {
		return meta.MaxOffset, err
	}
	t := p.tails[sh.Of]
	both := tiering.OffsetRange{First: max(t.ConfirmedNext, t.First), Next: min(t.State.NextOffset(), m.NextOffset)}
	nextLogged, stop := iter.Pull2(t.Batches(both))
	defer stop()
	logged, unreadable, more := nextLogged()
	for archived, err := range store.Batches(ctx, m, both) {
		if err != nil {
			return meta.MaxOffset, err
		}
		for more && unreadable == nil && logged.Offset < archived.Offset {
			logged, unreadable, more = nextLogged()
		}
		if !more || unreadable != nil { // The export reports an unreadable entry.
			break
		}
		if logged.Offset == archived.Offset && logged.Time != archived.Time {
			return logged.Offset, nil
		}
	}
	return meta.MaxOffset, nil
}
