package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/archive"
	"github.com/varve-io/varve/tiering"
)

// A snapshot is the catalog at one revision, in which every shard sleeps where its leader
// says that the bucket had it then:
//
//	row: taking      from here on nothing is removed from the bucket
//	 -> settings     at one revision: features, tokens, namespaces, tombstones
//	 -> streams      at the same one, some at a time: open shards are archived and captured
//	 -> descriptor   now there is a snapshot
//	row: kept        its manifests stay, and all that they name
//
// One that ends in between is given up by whoever looks next: nobody restores it any more,
// then the rest is removed.

// TakeSnapshot begins a snapshot, and returns once it is noted; see [Broker.Snapshots] for
// how it goes on. A meta.ErrConflict says that another one is being taken.
func (b *Broker) TakeSnapshot(ctx context.Context, scheduled bool) (catalog.SnapshotRow, error) {
	b.kept.taking.Add(1)
	row, err := b.opts.Catalog.BeginSnapshot(ctx, b.self.Broker, b.boot, scheduled)
	if err != nil {
		b.kept.taking.Add(-1)
		return row, err
	}
	b.opts.Group.Go("snapshot", func(ctx context.Context) error {
		defer b.purgeSoon()
		defer b.kept.taking.Add(-1)
		next, err := b.takeSnapshot(ctx, row)
		if err == nil {
			err = b.opts.Catalog.WriteSnapshot(ctx, row, &next)
		}
		if err == nil {
			b.opts.Logger.Info("a snapshot was taken", "snapshot", row.ID.String(), "streams", next.Streams, "shards not captured in full", next.Missing)
			return nil
		}
		if ctx.Err() == nil {
			b.opts.Logger.Error("a snapshot failed", "snapshot", row.ID.String(), "error", err)
			next, next.State = row, catalog.SnapshotLeaving
			// Where its fate is unknown it may be kept after all; the next look tells.
			if !errors.Is(err, meta.ErrUnknown) && errors.Is(b.opts.Catalog.WriteSnapshot(ctx, row, &next), meta.ErrConflict) {
				// Another broker took this one for lost, and may have cleaned up already.
				_ = b.opts.Store.HideSnapshot(ctx, row.ID)
				_ = b.opts.Store.RemoveSnapshot(ctx, row.ID)
			}
		}
		return nil
	})
	return row, nil
}

func (b *Broker) takeSnapshot(ctx context.Context, row catalog.SnapshotRow) (catalog.SnapshotRow, error) {
	settings, err := b.opts.Catalog.Settings(ctx)
	if err != nil {
		return row, err
	}
	w := &snapshotWriter{b: b, head: catalog.Export{Revision: settings.Revision, Cluster: settings.Cluster}}
	w.snap = &tiering.Snapshot{
		ID: row.ID, Cluster: settings.Cluster.ID, Created: row.Created, Level: settings.Cluster.Level, Revision: int64(settings.Revision), Scheduled: row.Scheduled, Features: settings.Features,
	}
	if err := w.settings(ctx, settings); err != nil {
		return row, err
	}
	var some []catalog.StreamShards
	for s, err := range b.opts.Catalog.EachStream(ctx, settings.Revision) {
		if err != nil {
			return row, err
		}
		if some = append(some, s); len(some) == snapshotBatch {
			if err := w.streams(ctx, some); err != nil {
				return row, err
			}
			some = some[:0]
		}
	}
	if err := w.streams(ctx, some); err != nil {
		return row, err
	}
	if err := w.flush(ctx); err != nil {
		return row, err
	}
	row.State, row.Streams, row.Shards, row.Missing = catalog.SnapshotKept, w.snap.Streams, w.snap.Shards, uint64(len(w.snap.Missing))
	return row, b.opts.Store.PutSnapshot(ctx, w.snap)
}

// snapshotBatch is how many streams are captured together.
const snapshotBatch = 2000

// snapshotWriter fills parts.
type snapshotWriter struct {
	b     *Broker
	snap  *tiering.Snapshot
	head  catalog.Export // what every part says
	part  catalog.Export
	size  int
	first string // place of the part's first stream
}

// room makes sure that so many bytes still fit the part.
func (w *snapshotWriter) room(ctx context.Context, n int) error {
	const most = tiering.MaxPart - 4<<10 // what every part says, and its frame
	if w.size+n > most {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	if w.size == 0 {
		w.part, w.first = w.head, ""
	}
	w.size += n
	return nil
}

func (w *snapshotWriter) flush(ctx context.Context) error {
	if w.size == 0 {
		return nil
	}
	w.size = 0
	return w.b.opts.Store.PutPart(ctx, w.snap, w.part.Encode(), w.first)
}

// settings writes all but the streams. Parts of settings hold no stream.
func (w *snapshotWriter) settings(ctx context.Context, e catalog.Export) error {
	all := e
	all.Tokens, all.Namespaces, all.Tombstones = nil, nil, nil
	if err := w.room(ctx, len(all.Encode())); err != nil {
		return err
	}
	w.part = all
	for _, t := range e.Tokens {
		if err := w.room(ctx, len(catalog.Export{Tokens: []catalog.TokenRow{t}}.Encode())); err != nil {
			return err
		}
		w.part.Tokens = append(w.part.Tokens, t)
	}
	for _, n := range e.Namespaces {
		if err := w.room(ctx, len(catalog.Export{Namespaces: []catalog.NamespaceRow{n}}.Encode())); err != nil {
			return err
		}
		w.part.Namespaces = append(w.part.Namespaces, n)
	}
	const stone = meta.MaxNameLen*2 + 100 // most bytes of one
	for _, t := range e.Tombstones {
		if err := w.room(ctx, stone); err != nil {
			return err
		}
		w.part.Tombstones = append(w.part.Tombstones, t)
	}
	return w.flush(ctx)
}

// streams captures some streams and writes them.
func (w *snapshotWriter) streams(ctx context.Context, some []catalog.StreamShards) error {
	gone, err := w.captureOpen(ctx, some)
	if err != nil {
		return err
	}
	for i := range some {
		s := &some[i]
		if gone[s.Stream.Name] || filling(s.Shards) {
			continue // deleted meanwhile, or not there yet
		}
		if err := w.room(ctx, s.Size()); err != nil {
			return err
		}
		if w.first == "" {
			w.first = catalog.Place(s.Stream.Name)
		}
		w.part.Streams, w.part.Shards = append(w.part.Streams, s.Stream), append(w.part.Shards, s.Shards...)
		w.snap.Streams++
		w.snap.Shards += uint64(len(s.Shards))
	}
	return ctx.Err()
}

// captureTries is how often a shard is asked for that changes hands, a second apart.
const captureTries = 5

// captureOpen puts in the place of each served row the one that its leader captures. It
// says which streams are gone.
func (w *snapshotWriter) captureOpen(ctx context.Context, some []catalog.StreamShards) (gone map[meta.StreamName]bool, err error) {
	gone = map[meta.StreamName]bool{}
	var open []*catalog.ShardRow
	for i := range some {
		for j := range some[i].Shards {
			if row := &some[i].Shards[j]; row.State == catalog.ShardServed {
				open = append(open, row)
			}
		}
	}
	for try := 1; len(open) > 0 && ctx.Err() == nil; try++ {
		var left []*catalog.ShardRow
		for row, c := range w.b.captureAll(ctx, open) {
			switch {
			case errors.Is(c.Err, meta.ErrNotFound):
				gone[row.ID.Stream] = true
			case c.Err != nil && c.Row.Base.IsZero() && try < captureTries:
				if now, err := w.b.opts.Catalog.Shard(ctx, row.ID); err == nil {
					if *row = now; now.State != catalog.ShardServed {
						continue // asleep by now
					}
				}
				left = append(left, row)
			case c.Err != nil:
				w.snap.Missing = append(w.snap.Missing, tiering.MissingShard{Shard: row.ID, Why: c.Err.Error()})
				if !c.Row.Base.IsZero() {
					*row = c.Row
				} else if *row, err = w.b.lastKnown(ctx, *row); err != nil {
					return nil, err
				}
			default:
				*row = c.Row
			}
		}
		if open = left; len(open) > 0 {
			pause(ctx, time.Second)
		}
	}
	return gone, nil
}

// lastKnown is the row of a shard of which nobody says more than the bucket does. What the
// catalog has it go on from may have been superseded and removed long ago.
func (b *Broker) lastKnown(ctx context.Context, row catalog.ShardRow) (catalog.ShardRow, error) {
	m, err := b.archiver.Newest(ctx, row)
	if err != nil || m == nil {
		return catalog.ShardRow{ID: row.ID, State: catalog.ShardCreated, Lineage: row.Lineage, Committed: row.Committed}, err
	}
	next := catalog.Asleep(row.ID, row.Lineage, m.Epoch, archive.BaseOf(m))
	next.Committed = max(next.Committed, row.Committed)
	return next, nil
}

// captureAll asks the leaders of shards, all at once.
func (b *Broker) captureAll(ctx context.Context, rows []*catalog.ShardRow) map[*catalog.ShardRow]Captured {
	byLeader := map[meta.BrokerID][]*catalog.ShardRow{}
	for _, row := range rows {
		byLeader[row.Leader.Broker] = append(byLeader[row.Leader.Broker], row)
	}
	var mu sync.Mutex // guards all
	var asking sync.WaitGroup
	all := make(map[*catalog.ShardRow]Captured, len(rows))
	for leader, of := range byLeader {
		asking.Go(func() {
			ids := make([]meta.ShardID, len(of))
			for i, row := range of {
				ids[i] = row.ID
			}
			got := b.captureFrom(ctx, leader, ids)
			mu.Lock()
			defer mu.Unlock()
			for i, row := range of {
				all[row] = got[i]
			}
		})
	}
	asking.Wait()
	return all
}

func (b *Broker) captureFrom(ctx context.Context, leader meta.BrokerID, ids []meta.ShardID) (all []Captured) {
	to, ok := b.near.find(leader)
	if leader == b.self.Broker || !ok || b.opts.Cluster == nil {
		return b.Capture(ctx, ids) // who leads now, if anybody can, is found out on the way
	}
	for some := range slices.Chunk(ids, 500) {
		got, err := b.opts.Cluster.Capture(ctx, to, some)
		if err == nil && len(got) != len(some) {
			err = fmt.Errorf("%d answers for %d shards", len(got), len(some))
		}
		if err != nil {
			err = meta.Errorf(meta.ErrUnavailable, "broker %s does not capture its shards: %w", leader, err)
			got = slices.Repeat([]Captured{{Err: err}}, len(some))
		}
		all = append(all, got...)
	}
	return all
}
