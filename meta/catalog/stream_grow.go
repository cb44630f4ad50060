package catalog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	// keyGrown has the row of the stream that gained shards last, so that brokers have one key to watch.
	keyGrown = "grown"

	manyShardsLevel uint16 = 2
)

// shardsLevel returns the format level of a stream row with that many shards.
func shardsLevel(shards uint32) uint16 {
	if shards > meta.MaxShards {
		return manyShardsLevel
	}
	return Level
}

// GrowStream describes how many shards a stream is to have.
type GrowStream struct {
	Name        meta.StreamName
	Incarnation meta.Incarnation // Zero means the stream that has the name now.
	Shards      uint32           // The new total.
	DryRun      bool             // Check the request, and return the row that it would write.
	MoveKeys    bool             // Allow a compacted stream that has topic configs and is no table.
}

// Grow adds empty shards to a stream in one transaction. It changes nothing if the stream has that
// number already, so it can be repeated. Errors: meta.ErrNotFound, meta.ErrInvalid.
func (x Streams) Grow(ctx context.Context, want GrowStream) (StreamRow, error) {
	if want.Shards == 0 || want.Shards > meta.ShardLimit {
		return StreamRow{}, meta.Invalidf("stream %s cannot have %d shards: use 1 to %d", want.Name, want.Shards, meta.ShardLimit)
	}
	unknown := false // An attempt may have been applied.
	return change(ctx, x.c, "add shards to stream "+want.Name.String(), func() (StreamRow, error) {
		row, err := x.c.Stream(ctx, want.Name)
		switch {
		case err != nil:
			return row, x.ExplainAbsent(ctx, want.Name, want.Incarnation, err)
		case want.Incarnation != 0 && row.Incarnation != want.Incarnation:
			gone := meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted, and the name now belongs to incarnation %d", row.Name, want.Incarnation, row.Incarnation)
			return StreamRow{}, meta.Errorf(meta.ErrNotFound, "%w", gone)
		case row.Shards == want.Shards, unknown && row.Shards > want.Shards:
			return row, nil
		}
		want.Incarnation = row.Incarnation // A retry never reaches a later stream of the name.
		if err := x.checkGrowth(ctx, row, want); err != nil {
			return StreamRow{}, err
		}
		if want.DryRun {
			row.Shards = want.Shards
			return row, nil
		}
		row, err = x.growOnce(ctx, row, want.Shards)
		unknown = unknown || isUnknown(err)
		return row, err
	})
}

// checkGrowth returns the reason why a stream cannot get that number of shards, or nil.
func (x Streams) checkGrowth(ctx context.Context, row StreamRow, want GrowStream) error {
	switch {
	case want.Shards < row.Shards:
		return meta.Invalidf("stream %s has %d shards, and shards cannot be removed: ask for more than %d", row.Name, row.Shards, row.Shards)
	case row.Config.Migration.Copying():
		return meta.Invalidf("stream %s is being copied from Kafka: add partitions there, or add shards after `varve migrate promote`", row.Name)
	case row.Config.IsFeed():
		return meta.Invalidf("stream %s is a feed and cannot gain shards, because the copies of a source would lose their order: create another feed", row.Name)
	case row.Config.Closed:
		return meta.Invalidf("stream %s is closed and cannot gain shards: create another stream", row.Name)
	case row.Config.Compact && want.MoveKeys && row.Config.ConfiguredByKafka() && !row.Config.Table:
		// Kafka allows this, and the caller has accepted that keys move.
	case row.Config.Compact:
		return meta.Invalidf("stream %s is compacted and cannot gain shards, because its keys would move away from their values: create another stream and copy the records", row.Name)
	}
	// A shard never returns to this state, so the transaction need not compare the rows.
	rows, err := x.c.Shards().Of(ctx, row)
	if slices.ContainsFunc(rows, func(s ShardRow) bool { return s.State == ShardFilling }) {
		return meta.Invalidf("stream %s is still being filled: add shards when `varve stream undelete` or `varve migrate promote` has finished", row.Name)
	}
	return err
}

// growOnce tries the transaction once. A delete compares the stream's row too, so it cannot leave
// the new shards behind.
func (x Streams) growOnce(ctx context.Context, row StreamRow, shards uint32) (StreamRow, error) {
	cluster, err := x.c.Cluster(ctx)
	if err != nil {
		return StreamRow{}, err
	}
	counted, err := x.c.rowCounts().reserve(ctx, row.Name.Namespace, Usage{Shards: uint64(shards - row.Shards)})
	if err != nil {
		return StreamRow{}, err
	}
	var added []ShardRow
	for n := row.Shards; n < shards; n++ {
		added = append(added, ShardRow{ID: row.Shard(n), State: ShardCreated, Lineage: cluster.FirstLineage()})
	}
	return x.addShards(ctx, row, added, x.c.Enabled(FeatureSafeDefaults), kvstore.Transaction{If: counted.If, Then: counted.Then})
}

// Regrow repeats a growth that the catalog has lost. Shards has a row for each shard of the grown stream, and
// those that are missing are added. Quotas do not apply, as in a restore. It can be repeated. The error is
// meta.ErrNotFound if the stream was deleted.
func (x Streams) Regrow(ctx context.Context, shards []ShardRow) error {
	id := shards[0].ID
	_, err := change(ctx, x.c, "add lost shards to stream "+id.Stream.String(), func() (StreamRow, error) {
		row, err := x.c.Stream(ctx, id.Stream)
		if err != nil {
			return row, err
		}
		if row.Incarnation != id.Incarnation {
			return row, meta.Errorf(meta.ErrNotFound, "stream %s: incarnation %d was deleted", id.Stream, id.Incarnation)
		}
		if int(row.Shards) >= len(shards) {
			return row, nil
		}
		return x.addShards(ctx, row, shards[row.Shards:], false, kvstore.Transaction{Then: forgetCounts(id.Stream.Namespace)})
	})
	return err
}

// addShards commits the rows of a stream's next shards, together with the change of its namespace's counts.
func (x Streams) addShards(ctx context.Context, row StreamRow, added []ShardRow, safeDefaults bool, counted kvstore.Transaction) (StreamRow, error) {
	next := row
	next.Shards += uint32(len(added))
	if safeDefaults {
		next.Config.UnfencedFrom = cmp.Or(row.Config.UnfencedFrom, row.Shards)
		next.Config.Growths = row.Config.Growths.with(row.Shards, meta.MicrosOf(x.c.opt.Now())+1)
		next.Updated = max(row.Updated+1, meta.MicrosOf(x.c.opt.Now()))
	}
	if row.Config.Compact {
		next.Config.KeysMoved, next.Updated = true, max(row.Updated+1, meta.MicrosOf(x.c.opt.Now()))
	}
	ops := []kvstore.Op{{Key: streamKey(row.Name), Value: EncodeStream(next)}, {Key: keyGrown, Value: EncodeStream(next)}}
	for _, s := range added {
		ops = append(ops, rewrite(nil, &s, false)...)
	}
	absent := kvstore.Unchanged(shardKey(row.Shard(row.Shards)), 0, nil) // It shows a full store that keys are created.
	r, err := x.c.commitJournaled(ctx, kvstore.Transaction{
		If:   slices.Concat(kvstore.Unchanged(streamKey(row.Name), row.Revision, EncodeStream(row)), absent, counted.If),
		Then: append(ops, counted.Then...),
	})
	if err == nil && !r.Applied {
		err = errRaced
	}
	next.Revision = r.Revision
	return next, err
}

// NoteFenceInherited records that all shards of a row have inherited their fence; see [StreamConfig.UnfencedFrom].
// It returns the current row, which may have gained further shards that have not.
func (x Streams) NoteFenceInherited(ctx context.Context, fenced StreamRow) (StreamRow, error) {
	return change(ctx, x.c, "record the fence of the added shards of stream "+fenced.Name.String(), func() (StreamRow, error) {
		row, err := x.c.Stream(ctx, fenced.Name)
		if err != nil {
			return row, err
		}
		if row.Incarnation != fenced.Incarnation {
			return row, meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", row.Name, fenced.Incarnation)
		}
		if row.Config.UnfencedFrom == 0 || row.Config.UnfencedFrom >= fenced.Shards {
			return row, nil
		}
		next := row
		next.Config.UnfencedFrom = 0
		if row.Shards > fenced.Shards {
			next.Config.UnfencedFrom = fenced.Shards
		}
		next.Updated = max(row.Updated+1, meta.MicrosOf(x.c.opt.Now()))
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{
			If:   kvstore.Unchanged(streamKey(row.Name), row.Revision, EncodeStream(row)),
			Then: []kvstore.Op{{Key: streamKey(row.Name), Value: EncodeStream(next)}},
		})
		if err != nil {
			return row, err
		}
		if !r.Applied {
			return row, errRaced
		}
		next.Revision = r.Revision
		return next, nil
	})
}

// FollowGrowth calls grown with the name of each stream that gains shards, until ctx ends. The zero
// name stands for any streams whose growth it may have missed. It passes each failure to read the
// catalog to failed, and tries again a second later.
func (x Streams) FollowGrowth(ctx context.Context, grown func(meta.StreamName), failed func(error)) {
	var reported meta.Revision
	for ctx.Err() == nil {
		kv, _, at, err := x.c.kv.Get(ctx, keyGrown)
		if err == nil {
			if kv.Mod != reported {
				reported = kv.Mod
				grown(meta.StreamName{})
			}
			err = x.watchGrowth(ctx, at+1, func(name meta.StreamName, at meta.Revision) {
				reported = at
				grown(name)
			})
		}
		if ctx.Err() == nil {
			failed(err)
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
		}
	}
}

// watchGrowth reports each growth from a revision on, until the watch or ctx ends. A row that
// cannot be decoded is reported with the zero name.
func (x Streams) watchGrowth(ctx context.Context, from meta.Revision, grown func(meta.StreamName, meta.Revision)) error {
	w := x.c.kv.Watch(ctx, keyGrown, from)
	defer w.Close()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case changes, ok := <-w.C():
			if !ok {
				return w.Err()
			}
			for _, e := range changes.Events {
				row, err := DecodeStream(e.KV.Value)
				if err != nil {
					row = StreamRow{}
				}
				grown(row.Name, e.KV.Mod)
			}
		}
	}
}
