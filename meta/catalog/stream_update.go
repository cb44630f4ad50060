package catalog

import (
	"cmp"
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Update replaces a stream's settings. at is the revision the caller read;
// 0 means whatever is there. Errors: meta.ErrNotFound, meta.ErrConflict, meta.ErrInvalid.
func (x Streams) Update(ctx context.Context, n meta.StreamName, cfg StreamConfig, at meta.Revision) (StreamRow, error) {
	if err := cfg.Validate(); err != nil {
		return StreamRow{}, err
	}
	return update(ctx, x.c, "update stream "+n.String(), func() (StreamRow, error) {
		row, err := x.c.Stream(ctx, n)
		cfg := cfg.keepHTTPSettings(row.Config)
		mayChange := cfg.CompactionChanged && !row.Config.Table
		cfg.KeysMoved = row.Config.KeysMoved && cfg.Compact
		cfg.CompactionChanged = cfg.CompactionChanged || row.Config.CompactionChanged
		cfg.Feed = row.Config.Feed
		cfg.Recovered = row.Config.Recovered
		cfg.Migration = row.Config.Migration
		cfg.UnfencedFrom = row.Config.UnfencedFrom
		cfg.Growths = row.Config.Growths
		cfg.Ancestors = row.Config.Ancestors
		if err == nil {
			err = cmp.Or(cfg.validateFeed(), cfg.validateCompaction())
		}
		if err == nil {
			cfg.TimestampChanges = x.timestampChangesAfter(row.Config, cfg)
		}
		if err != nil || row.Config.Equal(cfg) {
			return row, err
		}
		if row.Config.Compact != cfg.Compact && !mayChange {
			return row, meta.Invalidf("compaction cannot be turned on or off for stream %s: create another stream and copy the records", n)
		}
		if err := x.refuseToKeep(ctx, row, cfg); err != nil {
			return row, err
		}
		if at != 0 && row.Revision != at {
			return row, meta.Errorf(meta.ErrConflict, "stream %s was changed by another request: read it again", n)
		}
		read := kvstore.Unchanged(streamKey(n), row.Revision, EncodeStream(row))
		noted := noteRetention(n.Escaped(), row.Config, cfg)
		row.Config = cfg
		row.Updated = max(row.Updated+1, meta.MicrosOf(x.c.opt.Now()))
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{
			If:   read,
			Then: append(noted, kvstore.Op{Key: streamKey(n), Value: EncodeStream(row)}),
		})
		if err == nil && !r.Applied {
			err = errRaced
		}
		row.Revision = r.Revision
		return row, err
	})
}

// refuseToKeep fails if new settings promise to keep the records of a stream that its namespace's default TTL deletes.
func (x Streams) refuseToKeep(ctx context.Context, row StreamRow, next StreamConfig) error {
	was := row.Config
	if keeps := next.Compact && !was.Compact || next.UnlimitedAge && !was.UnlimitedAge; !keeps || was.TTL == 0 {
		return nil
	}
	ns, err := x.c.Namespace(ctx, row.Name.Namespace)
	if err != nil || ns.Config.DefaultTTL != was.TTL {
		return err
	}
	return meta.Invalidf("stream %s has the default TTL of its namespace, which would delete it despite these settings: create a stream with them instead", row.Name)
}

// timestampChangesAfter returns the changes of a stream once its settings are next.
func (x Streams) timestampChangesAfter(old, next StreamConfig) TimestampChanges {
	if old.TimestampTypes().AppendTime == next.TimestampTypes().AppendTime {
		return old.TimestampChanges
	}
	return old.TimestampChanges.With(meta.MicrosOf(x.c.opt.Now()) + 1)
}

// NoteClosed records that the caller has closed every shard of a stream, which can then gain no
// more. It returns the stream's current row. That is not closed if the stream has gained shards
// since seen was read. Errors: meta.ErrNotFound.
func (x Streams) NoteClosed(ctx context.Context, seen StreamRow) (StreamRow, error) {
	return x.setClosed(ctx, seen, true)
}

// NoteOpen undoes [Streams.NoteClosed] after a shard has lost its close. Errors: meta.ErrNotFound.
func (x Streams) NoteOpen(ctx context.Context, seen StreamRow) error {
	_, err := x.setClosed(ctx, seen, false)
	return err
}

func (x Streams) setClosed(ctx context.Context, seen StreamRow, closed bool) (StreamRow, error) {
	return change(ctx, x.c, "record the closure of stream "+seen.Name.String(), func() (StreamRow, error) {
		row, err := x.c.Stream(ctx, seen.Name)
		if err == nil && row.Incarnation != seen.Incarnation {
			return StreamRow{}, errIncarnationGone(seen.Name, seen.Incarnation)
		}
		if err != nil || row.Config.Closed == closed || row.Shards != seen.Shards {
			return row, err
		}
		read := kvstore.Unchanged(streamKey(row.Name), row.Revision, EncodeStream(row))
		row.Config.Closed = closed
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{If: read, Then: []kvstore.Op{{Key: streamKey(row.Name), Value: EncodeStream(row)}}})
		if err == nil && !r.Applied {
			err = errRaced
		}
		row.Revision = r.Revision
		return row, err
	})
}
