package nodetest

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
)

// The methods in this file call one broker below its API. Nothing is forwarded or repeated, so a
// test sees what this broker answers, with the broker's own errors.

// Create creates a stream of one shard, and its namespace if that is missing.
func (n *Node) Create(name string) meta.ShardID {
	n.cluster.T.Helper()
	return n.CreateWith(name, catalog.StreamConfig{})
}

// CreateWith is Create with settings.
func (n *Node) CreateWith(name string, config catalog.StreamConfig) meta.ShardID {
	c := n.cluster
	c.T.Helper()
	stream, err := meta.ParseStreamName(name)
	c.Must(err)
	ctx := c.Context()
	_, err = n.Catalog.Namespaces().Create(ctx, stream.Namespace, catalog.NamespaceConfig{}, "")
	if !errors.Is(err, meta.ErrExists) {
		c.Must(err)
	}
	row, _, err := n.Catalog.Streams().Create(ctx, catalog.CreateStream{Name: stream, Shards: 1, Config: config})
	c.Must(err)
	return row.Shard(0)
}

// Delete deletes the stream to which a shard belongs.
func (n *Node) Delete(id meta.ShardID) {
	c := n.cluster
	c.T.Helper()
	_, _, err := n.Broker.Delete(c.Context(), id.Stream, id.Incarnation)
	c.Must(err)
}

// Append appends values as one batch. The broker must be able to lead the shard.
func (n *Node) Append(id meta.ShardID, values ...string) broker.Result {
	n.cluster.T.Helper()
	return n.append(id, replica.Quorum, values)
}

// Archive is Append that waits until the bucket has the records.
func (n *Node) Archive(id meta.ShardID, values ...string) broker.Result {
	n.cluster.T.Helper()
	return n.append(id, replica.Archive, values)
}

func (n *Node) append(id meta.ShardID, level replica.Level, values []string) broker.Result {
	c := n.cluster
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	result, err := n.Send(ctx, id, broker.Append{Batch: Batch(batch.NoProducer(), values...), Level: level})
	if err != nil {
		c.T.Fatalf("appending %.20q to shard %s at broker %s: %v", values, id, n.ID, err)
	}
	return result
}

// Send appends a batch and waits for the answer.
func (n *Node) Send(ctx context.Context, id meta.ShardID, a broker.Append) (broker.Result, error) {
	return SendTo(ctx, n.Broker, id, a)
}

// SendTo is [Node.Send] for a goroutine that keeps one process's broker while the node restarts.
func SendTo(ctx context.Context, b *broker.Broker, id meta.ShardID, a broker.Append) (broker.Result, error) {
	type outcome struct {
		result broker.Result
		err    error
	}
	done := make(chan outcome, 1)
	if err := b.Append(ctx, id, a, func(r broker.Result, err error) { done <- outcome{r, err} }); err != nil {
		return broker.Result{}, err
	}
	select {
	case o := <-done:
		return o.result, o.err
	case <-ctx.Done():
		return broker.Result{}, &broker.Failure{Err: fmt.Errorf("no answer: %w", ctx.Err()), Unknown: true}
	}
}

// Read returns the values from an offset to the tail.
func (n *Node) Read(id meta.ShardID, from meta.Offset) []string {
	c := n.cluster
	c.T.Helper()
	values, err := n.TryRead(c.Context(), id, from)
	if err != nil {
		c.T.Fatalf("reading shard %s from offset %d at broker %s: %v", id, from, n.ID, err)
	}
	return values
}

// TryRead is Read that returns its error.
func (n *Node) TryRead(ctx context.Context, id meta.ShardID, from meta.Offset) ([]string, error) {
	return ReadFrom(ctx, n.Broker, id, from)
}

// ReadFrom is [Node.TryRead] for a goroutine that keeps one process's broker while the node restarts.
// A gap in the offsets is an error, and so is an append time that goes back.
func ReadFrom(ctx context.Context, b *broker.Broker, id meta.ShardID, from meta.Offset) ([]string, error) {
	cursor, err := b.Reads().OpenAt(ctx, id, from)
	if err != nil {
		return nil, err
	}
	defer cursor.Close()
	var (
		codec  batch.Codec
		values []string
		last   meta.Micros
	)
	for {
		page, err := cursor.Read(ctx, from, 64<<10)
		if err != nil {
			return values, err
		}
		if len(page.Entries) == 0 {
			return values, nil
		}
		for _, e := range page.Entries {
			if e.Offset > from || e.Time < last {
				return values, fmt.Errorf("entry LSN %d: offset %d, time %d; want at most offset %d, at least time %d", e.LSN, e.Offset, e.Time, from, last)
			}
			last = e.Time
			offset := e.Offset
			for record, err := range codec.Records(e.Payload) {
				if err != nil {
					return values, err
				}
				if offset >= from {
					values = append(values, string(record.Value))
				}
				offset++
			}
			from = offset
		}
	}
}

// Batch encodes values as one uncompressed batch.
func Batch(producer batch.Producer, values ...string) []byte {
	records := make([]batch.Record, len(values))
	for i, value := range values {
		records[i] = batch.Record{Value: []byte(value), Time: 1}
	}
	data, err := new(batch.Codec).Encode(records, batch.None, producer)
	if err != nil {
		panic(err) // The test has passed no values, or too many.
	}
	return data
}
