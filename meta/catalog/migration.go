package catalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirMigrations has the row of each copy whose shards are not open yet, under NS/NAME/INCARNATION. Only the row's
// [MigrationConfig] is always current.
const dirMigrations = "migrations/"

func migrationKey(row StreamRow) string {
	return dirMigrations + row.Name.Escaped() + "/" + meta.Hex(row.Incarnation)
}

// listMigration returns the operation that lists a new stream if it is a copy.
func listMigration(row StreamRow) []kvstore.Op {
	if !row.Config.Migration.Copying() {
		return nil
	}
	return []kvstore.Op{{Key: migrationKey(row), Value: EncodeStream(row)}}
}

// Migrations has the transitions of the streams that are copied from Kafka. [Streams.Create] makes such a stream.
//
//	          Advance, Follow
//	             +---+
//	             v   |   ReserveMarks, Promote              Open
//	Create ---> copying ----------------------> promoted --------> its shards hibernate
//	               | Stop
//	               v
//	            stopped
//
// Each method compares the rows that it is given, and tries once. The error is a [meta.ErrConflict] if one has
// changed. After that and after a [meta.ErrUnknown], the caller reads the rows again.
type Migrations struct{ c *Catalog }

// Unfinished lists the copies whose shards are not open, in one namespace or in all if that is empty. Next is the
// cursor of the following page, and "" at the end.
func (m Migrations) Unfinished(ctx context.Context, namespace, after string, limit int) (rows []StreamRow, next string, _ error) {
	if namespace != "" {
		namespace += "/"
	}
	items, more, err := m.c.list(ctx, dirMigrations, namespace, after, limit)
	for i := 0; i < len(items) && err == nil; i++ {
		err = push(&rows, items[i], decodeStream)
	}
	if more {
		next = items[len(items)-1].Key[len(dirMigrations):]
	}
	return rows, next, err
}

// Follow gives a copy the settings and the number of partitions that its topic has now.
func (m Migrations) Follow(ctx context.Context, row StreamRow, config StreamConfig, shards uint32) error {
	config.Migration = row.Config.Migration
	config.Migration.Earlier = config.Migration.Earlier.after(row.Config, config, meta.MicrosOf(m.c.opt.Now()))
	config.KeysMoved = config.Compact && (row.Config.KeysMoved || shards > row.Shards)
	if config.Equal(row.Config) && shards <= row.Shards {
		return nil
	}
	if err := (CreateStream{Name: row.Name, Shards: shards, Config: config}).Validate(); err != nil {
		return err
	}
	next := row
	next.Config = config
	next.Shards = max(shards, row.Shards)
	t, err := m.addShards(ctx, next, row.Shards)
	if err != nil {
		return err
	}
	return m.rewriteStream(ctx, row, m.touched(next), t)
}

// addShards returns the part of a transaction that adds the shards from a number on.
func (m Migrations) addShards(ctx context.Context, row StreamRow, first uint32) (kvstore.Transaction, error) {
	if first == row.Shards {
		return kvstore.Transaction{}, nil
	}
	cluster, err := m.c.Cluster(ctx)
	if err != nil {
		return kvstore.Transaction{}, err
	}
	counted, err := m.c.rowCounts().reserve(ctx, row.Name.Namespace, Usage{Shards: uint64(row.Shards - first)})
	if err != nil {
		return kvstore.Transaction{}, err
	}
	absent := kvstore.Unchanged(shardKey(row.Shard(first)), 0, nil) // It shows a full store that keys are created.
	t := kvstore.Transaction{If: slices.Concat(counted.If, absent), Then: slices.Clone(counted.Then)}
	for n := first; n < row.Shards; n++ {
		t.Then = append(t.Then, rewrite(nil, new(newShard(row, n, cluster.FirstLineage(), true)), false)...)
	}
	return t, nil
}

// Stop records why a copy cannot continue.
func (m Migrations) Stop(ctx context.Context, row StreamRow, why string) error {
	const longest = 500 // Every entry of the journal for the stream repeats it.
	next := m.touched(row)
	next.Config.Migration.Stopped = storedText(why[:min(len(why), longest)])
	return m.rewriteStream(ctx, row, next, kvstore.Transaction{})
}

func (m Migrations) touched(row StreamRow) StreamRow {
	row.Updated = max(row.Updated+1, meta.MicrosOf(m.c.opt.Now()))
	return row
}

// rewriteStream commits a change of a copy's row together with t.
func (m Migrations) rewriteStream(ctx context.Context, row, next StreamRow, t kvstore.Transaction) error {
	value := EncodeStream(next)
	t.If = append(t.If, kvstore.Unchanged(streamKey(row.Name), row.Revision, EncodeStream(row))...)
	t.Then = append(t.Then, kvstore.Op{Key: streamKey(row.Name), Value: value}, kvstore.Op{Key: migrationKey(row), Value: value})
	_, err := m.commit(ctx, row.Name, withPending(t))
	return err
}

func (m Migrations) commit(ctx context.Context, name meta.StreamName, t kvstore.Transaction) (meta.Revision, error) {
	r, err := m.c.commit(ctx, t)
	if err != nil {
		return 0, err
	}
	if !r.Applied {
		return 0, meta.Errorf(meta.ErrConflict, "the copy of stream %s was changed by another request", name)
	}
	return r.Revision, nil
}

// rewriteShards returns the transaction that changes shards, and the rows that it writes.
func rewriteShards(rows []ShardRow, change func(*ShardRow)) (t kvstore.Transaction, changed []ShardRow) {
	for _, row := range rows {
		next := row
		next.Copy = new(*row.Copy)
		change(&next)
		t.If = append(t.If, kvstore.Unchanged(shardKey(row.ID), row.Revision, encodeShard(row))...)
		t.Then = append(t.Then, rewrite(&row, &next, false)...)
		changed = append(changed, next)
	}
	return t, changed
}

// Advance records the progress of a shard. The manifest of the row's segment must be in the bucket if it has another.
func (m Migrations) Advance(ctx context.Context, row ShardRow, progress ShardCopy) error {
	_, err := m.c.Shards().write(ctx, row, ShardRow{ID: row.ID, State: ShardFilling, Lineage: row.Lineage, Copy: &progress}, false)
	return err
}

// ReserveMarks gives each shard a new [ShardCopy.Mark] for the manifest of a promotion. So no two attempts write
// the same key, and the attempt that succeeds has the highest.
func (m Migrations) ReserveMarks(ctx context.Context, s StreamShards) ([]ShardRow, error) {
	const firstMark = 2 // The entry that opens the first epoch precedes it.
	t, rows := rewriteShards(s.Shards, func(row *ShardRow) { row.Copy.Mark = max(row.Copy.Mark+1, firstMark) })
	t.If = append(t.If, kvstore.Unchanged(streamKey(s.Stream.Name), s.Stream.Revision, EncodeStream(s.Stream))...)
	at, err := m.commit(ctx, s.Stream.Name, t)
	for i := range rows {
		rows[i].Revision = at
	}
	return rows, err
}

// PromotedRow returns the row that a copy has after its promotion.
func (m Migrations) PromotedRow(s StreamShards) StreamRow {
	ends := make([]meta.Offset, len(s.Shards))
	var newest meta.Micros
	for i, row := range s.Shards {
		ends[i] = row.Copy.Next
		newest = max(newest, row.Copy.Segment.LastTime)
	}
	next := m.touched(s.Stream)
	next.Config.Migration.Promoted = true
	next.Config.Migration.Ends = ends
	if next.Config.TimestampTypes().AppendTime { // The copied records carry the source's timestamps as their create times.
		next.Config.TimestampChanges = next.Config.TimestampChanges.With(max(next.Updated, newest) + 1)
	}
	return next
}

// Promote ends a copy for good. The manifests of the reserved marks must be in the bucket. The shards stay closed, so
// that the journal can record the promotion before any of them takes a record.
func (m Migrations) Promote(ctx context.Context, s StreamShards, promoted StreamRow) error {
	t, rows := rewriteShards(s.Shards, func(row *ShardRow) {
		// The shard stays in the manifest's lineage, so its own marks must come after that one.
		row.Base = Base{Through: row.Copy.Mark, Lineage: row.Lineage, Mark: row.Copy.Mark, Next: row.Copy.Next}
	})
	for _, kv := range basesOf(StreamShards{Stream: promoted, Shards: rows}) {
		t.Then = append(t.Then, pending(kvstore.Op{Key: kv.Key, Value: kv.Value}))
	}
	return m.rewriteStream(ctx, s.Stream, promoted, t)
}

// Open lets the shards of a promoted copy be used. Each is woken at once, because its leader applies the retention,
// plans the compaction and serves the feeds.
func (m Migrations) Open(ctx context.Context, s StreamShards, epoch meta.Epoch) error {
	t, _ := rewriteShards(s.Shards, func(row *ShardRow) {
		*row = Asleep(row.ID, row.Lineage, epoch, row.Base)
		row.NextExpiry = 1
	})
	t.Then = append(t.Then, kvstore.Op{Key: migrationKey(s.Stream), Delete: true})
	_, err := m.commit(ctx, s.Stream.Name, t)
	return err
}

// Read returns a stream with the rows of its shards, as they were at one time.
func (m Migrations) Read(ctx context.Context, name meta.StreamName) (StreamShards, error) {
	return change(ctx, m.c, "read stream "+name.String(), func() (s StreamShards, err error) {
		if s.Stream, err = m.c.Stream(ctx, name); err != nil {
			return s, err
		}
		if s.Shards, err = m.c.Shards().Of(ctx, s.Stream); err != nil {
			return s, err
		}
		again, err := m.c.Stream(ctx, name)
		if again.Revision != s.Stream.Revision {
			return s, cmp.Or(err, errRaced)
		}
		return s, nil
	})
}
