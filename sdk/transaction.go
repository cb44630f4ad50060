package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const (
	defaultTransactionTimeout = 30 * time.Second
	// transactionBatch is the size at which the records of one shard are split into batches.
	transactionBatch = 1000 << 10
)

// ErrTransactionAborted says that the server has aborted a transaction, usually at its timeout. It can be run again.
var ErrTransactionAborted = errors.New("the transaction was aborted")

// TransactOptions configure a transaction. The zero value is good for most uses.
type TransactOptions struct {
	// ID names the producer within its namespace. The first transaction of a client with an ID aborts what an
	// earlier client has left open, and that client gets [ErrProducerFenced] from then on. Transactions with
	// one ID run one at a time, and must have the same options. Without an ID, any number can run at once.
	ID string
	// Timeout is how long the transaction may stay open, and so hold back readers. The default is 30 s.
	Timeout time.Duration
	// Archive makes the commit wait for the bucket, so that the transaction survives every restore whole.
	Archive bool
	// Compression applies to the transaction's batches.
	Compression Compression
}

// Tx is an open transaction. It is safe for concurrent use until the function that got it returns.
type Tx struct {
	client  *Client
	options TransactOptions

	mu        sync.Mutex
	producer  *transactor // Nil until the first stream names the namespace.
	sequences map[Shard]int32
	err       error // After it, the transaction can only abort.
}

// Transact runs f in a transaction. If f returns nil, its appends take effect in all shards. If it fails or
// panics, or one of its appends has failed, they take effect in none. All streams must be in one namespace.
//
// Transact returns the error of f as it is, and does not run f again. If the commit fails, [AppliedOf] says
// whether it may still take effect. At most one TransactOptions is used.
func (c *Client) Transact(ctx context.Context, f func(*Tx) error, options ...TransactOptions) (err error) {
	tx := &Tx{client: c, sequences: map[Shard]int32{}}
	if len(options) > 0 {
		tx.options = options[0]
	}
	err = errStop // It stays if f panics.
	defer func() {
		tx.mu.Lock()
		defer tx.mu.Unlock()
		err, tx.err = cmp.Or(err, tx.err), invalidf("transact", "the transaction has ended")
		if tx.producer != nil {
			err = tx.producer.finish(ctx, err)
		}
	}()
	return f(tx)
}

// InitTransactions does at once what the first transaction with an ID would: it aborts what an earlier client
// has left open. A consumer that calls it at its start does not wait for that transaction's timeout.
func (c *Client) InitTransactions(ctx context.Context, namespace string, o TransactOptions) error {
	t, err := c.transactor(ctx, namespace, o)
	if err == nil {
		t.release()
	}
	return err
}

// Transact is [Client.Transact] that also commits the group's positions after the records, so that each is
// processed exactly once. It needs [GroupOptions.ManualCommit]. The records of a shard must be passed in their
// order, and to one transaction at a time.
//
// After an error, the member goes back to the stored positions in the records' shards. Drop the records that you
// still hold of those shards: they are delivered again, and a transaction with them fails with [ErrNotAssigned].
func (g *Group) Transact(ctx context.Context, records []GroupRecord, f func(*Tx) error, options ...TransactOptions) (err error) {
	op := "transact as group " + g.name
	if !g.options.ManualCommit {
		return invalidf(op, "transactions need GroupOptions.ManualCommit")
	}
	commits, err := g.commitsAfter(records)
	if err != nil {
		return err
	}
	taken := slices.DeleteFunc(slices.Clone(commits), func(c shardCommit) bool { return c.shard.busy.Add(1) > 1 })
	err = errStop // It stays if f panics.
	defer func() {
		for _, c := range taken { // A shard also goes back for the records of a call that was refused meanwhile.
			if err != nil || !c.shard.busy.CompareAndSwap(1, 0) {
				c.shard.rewound.Store(true)
				c.shard.fail(ErrTransactionAborted)
			}
		}
	}()
	if len(taken) < len(commits) {
		return &Error{Op: op, Applied: AppliedNo, Err: fmt.Errorf(
			"%w: an earlier transaction in a shard is still running or has failed, so these records are delivered again", ErrNotAssigned)}
	}
	return g.client.Transact(ctx, func(tx *Tx) error {
		if err := f(tx); err != nil || len(commits) == 0 {
			return err
		}
		return tx.do(ctx, op, g.streams[0], func() error { return commitAll(ctx, commits, tx.producer.current) })
	}, options...)
}

// do runs one step on a stream, and remembers its failure.
func (tx *Tx) do(ctx context.Context, op, stream string, step func() error) error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	namespace, _, _ := strings.Cut(stream, "/")
	if tx.err == nil && tx.producer == nil {
		tx.producer, tx.err = tx.client.transactor(ctx, namespace, tx.options)
	}
	switch {
	case tx.err != nil:
	case tx.producer.namespace != namespace:
		tx.err = invalidf(op, "the transaction belongs to namespace %s", tx.producer.namespace)
	default:
		tx.err = step()
	}
	if e, ok := errors.AsType[*Error](tx.err); ok && e.Applied != AppliedNo {
		e.Applied = AppliedNo // The transaction will not commit.
	}
	return tx.err
}

// Append adds records to the transaction, and returns when their shards have them. Each goes to the shard of its
// key, or to shard 0 if it has none. One call with many records is much faster than many calls.
func (tx *Tx) Append(ctx context.Context, stream string, records ...Record) error {
	stream = fullName(stream)
	op := "append to " + stream + " in a transaction"
	return tx.do(ctx, op, stream, func() error {
		found, err := tx.producer.find(ctx, op, stream)
		if err != nil {
			return err
		}
		parts := map[Shard][]batch.Record{}
		for i := range records {
			to := Shard{Stream: stream, Incarnation: found.GetIncarnation(), Number: shardOf(&records[i], int(max(found.GetShards(), 1)))}
			parts[to] = append(parts[to], encodable(&records[i]))
		}
		results := make(chan error, len(parts))
		for to, part := range parts {
			sequence := tx.sequences[to]
			tx.sequences[to] = batch.NextSequence(sequence, len(part))
			go func() { results <- tx.send(ctx, op, to, sequence, part) }()
		}
		for range parts {
			err = cmp.Or(err, <-results)
		}
		return err
	})
}

// send appends the records of one shard, a batch at a time.
func (tx *Tx) send(ctx context.Context, op string, to Shard, sequence int32, records []batch.Record) error {
	p := tx.producer.current
	for len(records) > 0 {
		var b batch.Builder
		for ; len(records) > 0 && (b.Count() == 0 || b.SizeWith(&records[0]) <= transactionBatch); records = records[1:] {
			if err := b.Add(&records[0]); err != nil {
				return invalidf(op, "%v", err)
			}
		}
		producer := batch.Producer{ID: p.GetProducerId(), Epoch: int16(p.GetEpoch()), Sequence: sequence}
		sequence = batch.NextSequence(sequence, b.Count())
		data, err := tx.client.codec.Seal(&b, tx.options.Compression, producer)
		if err != nil {
			return invalidf(op, "%v", err)
		}
		if _, err := call(ctx, tx.client, op, always,
			&varvev1.AppendRequest{Stream: to.Stream, Incarnation: &to.Incarnation, Shard: &to.Number, Batch: data, TransactionId: p.GetId()},
			func(e *endpoint, ctx context.Context, r *varvev1.AppendRequest) (*varvev1.AppendResponse, error) {
				return e.streams.Append(ctx, r)
			}); err != nil {
			return err
		}
	}
	return nil
}
