package internallog

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/group"
)

// pageBytes is the size of one read of the log.
const pageBytes = 1 << 20

// compressFrom is the size from which a record is worth compressing.
const compressFrom = 16 << 10

// Log implements [group.Log] and [group.Catalog] for the coordinators of groups or of transactions.
type Log struct {
	Name       string
	Partitions uint32
	broker     *broker.Broker
	codec      batch.Codec
	// Row is set once the stream is known. It is never deleted, so heartbeats need no catalog.
	Row atomic.Pointer[catalog.StreamRow]
}

// New returns the log in an internal stream, which is created with the given number of shards at its first use.
func New(b *broker.Broker, name string, shards uint32) *Log {
	return &Log{broker: b, Name: name, Partitions: shards}
}

// find sets Row, and creates the stream first if it is missing and create is set.
func (l *Log) find(ctx context.Context, create bool) error {
	name := meta.InternalStream(l.Name)
	st, err := l.broker.Streams().Load(ctx, name)
	if create && errors.Is(err, meta.ErrNotFound) {
		_, err = l.broker.Streams().Create(ctx, catalog.CreateStream{Name: name, Shards: l.Partitions})
		if err == nil || errors.Is(err, meta.ErrExists) {
			st, err = l.broker.Streams().Load(ctx, name)
		}
	}
	if err == nil {
		l.Row.Store(&st.StreamRow)
	}
	return err
}

// Exists reports whether the stream has been created.
func (l *Log) Exists(ctx context.Context) (bool, error) {
	if l.Row.Load() != nil {
		return true, nil
	}
	err := l.find(ctx, false)
	if errors.Is(err, meta.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Shard returns the id of a shard. Row must be set.
func (l *Log) Shard(n uint32) meta.ShardID { return l.Row.Load().Shard(n) }

// Leader returns the broker that coordinates the groups of a shard, or would if it were used. It
// wakes no shard. Without create, it fails with [meta.ErrNotFound] if the stream does not exist.
func (l *Log) Leader(ctx context.Context, shard uint32, create bool) (meta.BrokerID, error) {
	if l.Row.Load() == nil {
		if err := l.find(ctx, create); err != nil {
			return "", err
		}
	}
	return l.broker.FindLeader(ctx, l.Shard(shard))
}

// Ends implements [group.Log].
func (l *Log) Ends(ctx context.Context, shard uint32, use bool) (group.Ends, error) {
	if l.Row.Load() == nil {
		if err := l.find(ctx, use); !use && errors.Is(err, meta.ErrNotFound) {
			return group.Ends{}, nil
		} else if err != nil {
			return group.Ends{}, err
		}
	}
	read := l.broker.Ends
	if use {
		read = l.broker.CheckTail
	}
	ends, err := read(ctx, l.Shard(shard))
	return group.Ends{Lineage: ends.Lineage, Start: ends.Start, Tail: ends.Tail}, err
}

// Read implements [group.Log].
func (l *Log) Read(ctx context.Context, shard uint32, ends group.Ends, each func([]byte) error) error {
	if ends.Start == ends.Tail {
		return nil
	}
	cursor, err := l.broker.Reads().OpenAt(ctx, l.Shard(shard), ends.Start)
	if err != nil {
		return err
	}
	defer cursor.Close()
	for next := ends.Start; next < ends.Tail; {
		page, err := cursor.Read(ctx, next, pageBytes)
		_, trimmed := errors.AsType[*meta.OffsetOutOfRange](err)
		if trimmed || err == nil && len(page.Entries) == 0 {
			return meta.Errorf(meta.ErrUnavailable, "the log of the %s changed while it was read: try again", l.Name)
		}
		for i := 0; err == nil && i < len(page.Entries); i++ {
			var failed error
			err = l.codec.Each(page.Entries[i].Payload, func(r *batch.Record) bool {
				if at := meta.Offset(r.Offset); next <= at && at < ends.Tail {
					failed = each(r.Value)
				}
				return failed == nil
			})
			err = errors.Join(err, failed)
		}
		if err != nil {
			return err
		}
		next = page.Next
	}
	return nil
}

// Append implements [group.Log].
func (l *Log) Append(ctx context.Context, shard uint32, at meta.Offset, values [][]byte) (meta.Lineage, error) {
	a := broker.Append{Conditions: broker.Conditions{ExpectedOffset: &at}}
	r, err := l.AppendTo(ctx, l.Shard(shard), a, values)
	return r.Lineage, err
}

// AppendTo stores values as one batch in a shard of any internal stream.
func (l *Log) AppendTo(ctx context.Context, id meta.ShardID, a broker.Append, values [][]byte) (_ broker.Result, err error) {
	records, now := make([]batch.Record, len(values)), time.Now().UnixMilli()
	for i, value := range values {
		records[i] = batch.Record{Value: value, Time: now}
	}
	compression := batch.None
	if len(values[0]) > compressFrom {
		compression = batch.Zstd
	}
	if a.Batch, err = l.codec.Encode(records, compression, batch.NoProducer()); err != nil {
		return broker.Result{}, err
	}
	var result broker.Result
	done := make(chan error, 1)
	err = l.broker.Append(ctx, id, a, func(r broker.Result, err error) {
		result = r
		done <- err
	})
	if err != nil {
		return broker.Result{}, err
	}
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return broker.Result{}, meta.Errorf(meta.ErrUnknown, "shard %s: timed out: %w", id, context.Cause(ctx))
	}
}

// Trim implements [group.Log].
func (l *Log) Trim(ctx context.Context, shard uint32, before meta.Offset) error {
	_, err := l.broker.Trim(ctx, l.Shard(shard), before)
	return err
}

// Shards implements [group.Catalog].
func (l *Log) Shards(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation, fresh bool) (uint32, error) {
	if fresh {
		l.broker.Streams().Forget(name)
	}
	st, err := l.broker.Streams().Get(ctx, name, incarnation)
	if errors.Is(err, meta.ErrNotFound) || errors.Is(err, meta.ErrDeleted) {
		return 0, nil
	}
	return st.Shards, err
}
