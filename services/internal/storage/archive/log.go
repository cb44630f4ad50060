package archive

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/storage/gc"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// shardLog reads one shard's entries from the write-ahead log.
type shardLog struct {
	a     *Archiver
	shard Shard
}

func (t *Tracker) log() shardLog { return shardLog{t.a, t.shard} }

// entries iterates over a committed range of the log. An entry is valid until the next one.
func (l shardLog) entries(ctx context.Context, from, to meta.LSN) iter.Seq2[entry.Entry, error] {
	const page = 256 << 10 // A page stays in the processor's cache until it is used.
	return func(yield func(entry.Entry, error) bool) {
		number := l.shard.Status().Number
		memory := batch.Loan{Pool: l.a.opts.Buffers}
		defer memory.Return()
		cursor := wal.Cursor{Room: memory.Get}
		for from < to {
			memory.Return()
			list, err := l.a.opts.Log.ReadOn(number, from, page, &cursor)
			if err == nil && len(list) == 0 {
				err = meta.Errorf(meta.ErrCorrupt, "shard %s: the log ends at LSN %d, below the sealed range's end %d", l.shard.ID(), from, to)
			}
			if err == nil {
				err = ctx.Err()
			}
			if err != nil {
				yield(entry.Entry{}, err)
				return
			}
			for _, e := range list {
				if e.LSN >= to {
					return
				}
				if e.Kind == entry.Batch && len(e.Payload) >= batch.SumFrom {
					// The batch was verified when it arrived, and its frame by this read.
					e.PayloadSum = batch.Sum(e.Payload)
				}
				if !yield(e, nil) {
					return
				}
				from = e.LSN + 1
			}
		}
	}
}

// readMark reads an archive mark.
func (l shardLog) readMark(ctx context.Context, at meta.LSN) (head entry.Header, p entry.MarkPayload, err error) {
	if err := l.shard.AwaitLogged(ctx, at); err != nil {
		return head, p, err
	}
	list, err := l.a.opts.Log.Read(l.shard.Status().Number, at, 1)
	if err != nil || len(list) == 0 || list[0].LSN != at || list[0].Kind != entry.Mark {
		return head, p, meta.Errorf(meta.ErrCorrupt, "shard %s: archive mark at LSN %d is not in the log: %v", l.shard.ID(), at, err)
	}
	p, err = entry.DecodeMark(list[0].Payload)
	return list[0].Header, p, err
}

// oldestUnarchived returns when the oldest unarchived record was appended, which may have been
// before this broker started. It returns 0 if that is not known.
func (l shardLog) oldestUnarchived(ctx context.Context) moment {
	st := l.shard.Status()
	for e, err := range l.entries(ctx, st.Droppable, st.Commit+1) {
		if err == nil && e.Kind == entry.Batch {
			return l.a.momentOf(e.Time)
		}
	}
	return 0
}

// Salvageable reports whether archiving can still save records below the first corrupt entry.
func (t *Tracker) Salvageable(ctx context.Context, corrupt meta.LSN) bool {
	rep, log := t.shard.Replica(), t.log()
	for _, m := range rep.Pending {
		if _, p, err := log.readMark(ctx, m.LSN); err != nil || p.Slice != nil && corrupt < p.End {
			return false // No later range can be archived without this mark's manifest or slice.
		}
	}
	for e, err := range log.entries(ctx, max(rep.ArchivedEnd, rep.Start), min(corrupt, rep.Last+1)) {
		if err != nil || e.Kind == entry.Batch {
			return true // After an error, the next inspection decides.
		}
	}
	return len(rep.Pending) > 0
}

// Authority implements the method of [gc.Shard]. It reads the marks before the manifest, so a
// mark that is confirmed in between is covered by one of the two.
func (t *Tracker) Authority(ctx context.Context, row catalog.ShardRow) (tiering.Authority, error) {
	rep := t.shard.Replica()
	if t.shard.Status().Gone != nil || !rep.Serving || rep.Closed || rep.Lineage != row.Lineage || rep.Epoch != row.Epoch {
		return tiering.Authority{}, gc.ErrWait
	}
	marked := map[string]bool{}
	for _, ref := range rep.Pending {
		_, p, err := t.log().readMark(ctx, ref.LSN)
		if err != nil {
			return tiering.Authority{}, gc.ErrWait // The log has dropped the mark, or reports its own damage.
		}
		if p.Segment != nil {
			marked[p.Segment.Key] = true
		}
	}
	m, err := t.confirmedManifest(ctx, PlacementOf(row))
	return tiering.Authority{Through: rep.Epoch - 1, Manifest: m, Marked: func(key string) bool { return marked[key] }}, err
}
