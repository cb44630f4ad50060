package etcdkv

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	// batchWait is the longest that a batch waits for the one before it. etcd notices only after
	// seconds that it has lost a proposal in a change of its leader.
	batchWait = 50 * time.Millisecond
	// A transaction with more comparisons and operations, or with more bytes, is committed alone.
	smallSteps, smallBytes = 64, 16 << 10
	// batchSize keeps a batch of small transactions below [kvstore.MaxRequestBytes].
	batchSize = 128
)

// batcher commits the transactions that arrive during another commit as one. None of them writes a key
// that another compares or writes, so the result is that of any order, except that they share a revision.
// If a comparison fails, nothing is applied, and those whose own comparisons held are combined again.
type batcher struct {
	commit func(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error)
	start  func(func()) bool // runs a goroutine, unless the store is closed

	mu      sync.Mutex
	waiting []*call
	running bool // a goroutine takes from waiting
}

// call is one transaction that waits for a batch or is part of one.
type call struct {
	kvstore.Transaction
	ctx    context.Context
	done   chan struct{} // closed after the next fields are set
	result kvstore.Result
	err    error
}

// errAlone tells a caller that its transaction was not applied, and that it must commit it itself.
var errAlone = errors.New("the transaction must be committed alone")

func (c *call) end(r kvstore.Result, err error) {
	c.result, c.err = r, err
	close(c.done)
}

func batchable(t kvstore.Transaction) bool {
	size := 0
	for _, c := range t.If {
		if size += len(c.Key) + len(c.Value); c.OfPrefix() {
			return false
		}
	}
	for _, op := range t.Then {
		if size += len(op.Key) + len(op.Value); op.Prefix || op.Lease != 0 {
			return false
		}
	}
	return len(t.Then) > 0 && len(t.If)+len(t.Then) <= smallSteps && size <= smallBytes
}

func (b *batcher) do(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	c := &call{Transaction: t, ctx: ctx, done: make(chan struct{})}
	if !batchable(t) || !b.add(c) {
		return b.commit(ctx, t)
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		if b.withdraw(c) {
			return kvstore.Result{}, meta.Errorf(meta.ErrUnavailable, "catalog: %w", ctx.Err())
		}
		return kvstore.Result{}, meta.Errorf(meta.ErrUnknown, "catalog: %w", ctx.Err())
	}
	if errors.Is(c.err, errAlone) {
		return b.commit(ctx, t)
	}
	return c.result, c.err
}

func (b *batcher) add(c *call) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running = b.running || b.start(b.run); b.running {
		b.waiting = append(b.waiting, c)
	}
	return b.running
}

// withdraw removes a call that has not been sent.
func (b *batcher) withdraw(c *call) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.waiting, c)
	if i >= 0 {
		b.waiting = slices.Delete(b.waiting, i, i+1)
	}
	return i >= 0
}

// run sends batches until no call waits. If one takes long, another goroutine continues.
func (b *batcher) run() {
	for next := b.take(); next != nil; next = b.take() {
		relief := time.AfterFunc(batchWait, func() { b.start(b.run) })
		b.send(next)
		if !relief.Stop() {
			return
		}
	}
}

func (b *batcher) take() *batch {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running = len(b.waiting) > 0; !b.running {
		return nil
	}
	next, n := newBatch(), 0
	for ; n < min(len(b.waiting), batchSize) && max(len(next.If), len(next.Then))+smallSteps <= kvstore.MaxOps; n++ {
		if c := b.waiting[n]; !next.add(c) {
			c.end(kvstore.Result{}, errAlone)
		}
	}
	b.waiting = slices.Delete(b.waiting, 0, n)
	return next
}

// send commits a batch. It gives up once all callers have.
func (b *batcher) send(all *batch) {
	for all != nil {
		all = b.attempt(all)
	}
}

// attempt commits a batch once, and returns what remains of it, or nil.
func (b *batcher) attempt(all *batch) (rest *batch) {
	if c := all.calls[0]; len(all.calls) == 1 {
		c.end(b.commit(c.ctx, c.Transaction))
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(all.calls[0].ctx, func() {
		for _, c := range all.calls {
			select {
			case <-c.ctx.Done():
			case <-ctx.Done():
			}
		}
		cancel()
	})()
	r, err := b.commit(ctx, all.Transaction)
	switch {
	case errors.Is(err, meta.ErrExhausted): // etcd applies the transaction that fills its file.
		err = meta.Errorf(meta.ErrUnknown, "%w", err)
	case err != nil && !errors.Is(err, meta.ErrUnknown):
		err = errAlone
	case err == nil && !r.Applied:
		return all.withoutRefused(r)
	}
	for _, c := range all.calls {
		c.end(r, err)
	}
	return nil
}

// withoutRefused ends the calls whose comparisons have failed, and returns a batch of the others, or nil.
func (b *batch) withoutRefused(r kvstore.Result) *batch {
	rest := newBatch()
	for _, c := range b.calls {
		if !slices.ContainsFunc(c.If, func(x kvstore.Compare) bool { return !x.HoldsFor(r.Found[x.Key]) }) {
			rest.add(c)
			continue
		}
		own := kvstore.Result{Revision: r.Revision, Found: map[string]kvstore.KeyValue{}}
		for _, x := range c.If {
			if kv, found := r.Found[x.Key]; found {
				kv.Value = bytes.Clone(kv.Value)
				own.Found[x.Key] = kv
			}
		}
		c.end(own, nil)
	}
	if len(rest.calls) == len(b.calls) { // The answer does not explain the refusal.
		for _, c := range b.calls {
			c.end(kvstore.Result{}, errAlone)
		}
		return nil
	}
	if len(rest.calls) == 0 {
		return nil
	}
	return rest
}

// batch is the union of independent transactions.
type batch struct {
	kvstore.Transaction
	calls    []*call
	written  map[string]bool
	compared map[string][]kvstore.Compare
}

func newBatch() *batch {
	return &batch{written: map[string]bool{}, compared: map[string][]kvstore.Compare{}}
}

// add reports false for a transaction that depends on the others, or that they depend on.
func (b *batch) add(c *call) bool {
	if slices.ContainsFunc(c.If, func(x kvstore.Compare) bool { return b.written[x.Key] }) ||
		slices.ContainsFunc(c.Then, func(op kvstore.Op) bool { return b.written[op.Key] || b.compared[op.Key] != nil }) {
		return false
	}
	for _, x := range c.If {
		same := func(y kvstore.Compare) bool {
			return x.Kind == y.Kind && x.Revision == y.Revision && string(x.Value) == string(y.Value)
		}
		if !slices.ContainsFunc(b.compared[x.Key], same) {
			b.If, b.compared[x.Key] = append(b.If, x), append(b.compared[x.Key], x)
		}
	}
	for _, op := range c.Then {
		b.written[op.Key] = true
	}
	b.calls, b.Then = append(b.calls, c), append(b.Then, c.Then...)
	return true
}
