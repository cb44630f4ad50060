package catalog

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/kvstore"
)

// This file combines the creations of a namespace that has a quota on its rows. Each of them raises the same counts,
// so of those that are committed separately and at once, only one would be applied.

// A combined transaction has at most this many comparisons, operations and bytes, which leaves space for the guards of the
// format level and of pages.
const combinedSteps, combinedBytes = kvstore.MaxOps * 5 / 8, kvstore.MaxRequestBytes / 8

// creation is a transaction that adds rows, without its changes of the counts.
type creation struct {
	ctx    context.Context
	change kvstore.Transaction
	added  Usage

	done   chan struct{} // Closed after the next fields are set.
	result kvstore.Result
	err    error
}

func (c *creation) end(r kvstore.Result, err error) {
	c.result, c.err = r, err
	close(c.done)
}

// creationQueue has the creations of one namespace. The caller who holds the turn commits for the others.
type creationQueue struct {
	turn    chan struct{}
	callers int
	waiting []*creation
}

// creationQueues has a queue for each namespace in which a creation is under way. Its lock also guards their fields.
type creationQueues struct {
	mu          sync.Mutex
	byNamespace map[string]*creationQueue

	recounts recounts // It has its own lock.
}

func (s *creationQueues) join(namespace string, own *creation) *creationQueue {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.byNamespace[namespace]
	if q == nil {
		q = &creationQueue{turn: make(chan struct{}, 1)}
		s.byNamespace[namespace] = q
	}
	q.callers++
	q.waiting = append(q.waiting, own)
	return q
}

// leave reports whether the creation was withdrawn before anyone took it.
func (s *creationQueues) leave(namespace string, own *creation) (withdrawn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.byNamespace[namespace]
	if q.callers--; q.callers == 0 {
		delete(s.byNamespace, namespace)
	}
	return q.remove(own)
}

func (q *creationQueue) remove(c *creation) (found bool) {
	i := slices.Index(q.waiting, c)
	if i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	return i >= 0
}

// take returns a creation and the waiting ones that can share its transaction, or nothing if it has ended.
func (s *creationQueues) take(q *creationQueue, own *creation) (batch []*creation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !q.remove(own) {
		return nil
	}
	used := footprint{compared: map[string]bool{}, written: map[string]bool{}}
	if !used.add(own.change) {
		return []*creation{own}
	}
	batch = append(batch, own)
	q.waiting = slices.DeleteFunc(q.waiting, func(c *creation) bool {
		fits := used.add(c.change)
		if fits {
			batch = append(batch, c)
		}
		return fits
	})
	return batch
}

// footprint is what some independent transactions use together.
type footprint struct {
	compared, written map[string]bool
	compares, ops     int
	bytes             int
}

// add reports false for a transaction that does not fit, or whose order among the others matters.
func (f *footprint) add(t kvstore.Transaction) bool {
	if f.compares+len(t.If) > combinedSteps || f.ops+len(t.Then) > combinedSteps {
		return false
	}
	size := f.bytes
	for _, c := range t.If {
		if c.Kind == kvstore.CompareEmpty || f.written[c.Key] {
			return false
		}
		size += len(c.Key) + len(c.Value)
	}
	for _, op := range t.Then {
		if op.Prefix || f.written[op.Key] || f.compared[op.Key] {
			return false
		}
		size += len(op.Key) + len(op.Value)
	}
	if size > combinedBytes {
		return false
	}
	for _, c := range t.If {
		f.compared[c.Key] = true
	}
	for _, op := range t.Then {
		f.written[op.Key] = true
	}
	f.compares += len(t.If)
	f.ops += len(t.Then)
	f.bytes = size
	return true
}

// commitCounted is [Catalog.commit] for a transaction that adds rows to a namespace with limits. It raises the counts
// too. If the limits do not allow the rows, the transaction is not applied, and [rowCounts.reserve] says why.
func (x rowCounts) commitCounted(ctx context.Context, namespace string, added Usage, t kvstore.Transaction) (kvstore.Result, error) {
	own := &creation{ctx: ctx, change: t, added: added, done: make(chan struct{})}
	if len(x.c.fence)+len(x.c.given) > 0 { // These guards must not apply to other callers.
		x.commitTogether(namespace, []*creation{own})
		return own.result, own.err
	}
	defer readscope.Of(ctx).SetCurrent(false) // Another caller may have written for this one.
	q := x.c.creations.join(namespace, own)
	select {
	case q.turn <- struct{}{}:
		batch := x.c.creations.take(q, own)
		go func() { // It may outlast this caller, but not the contexts of the others.
			x.commitTogether(namespace, batch)
			<-q.turn
		}()
	case <-own.done:
	case <-ctx.Done():
	}
	select {
	case <-own.done:
	case <-ctx.Done():
	}
	if x.c.creations.leave(namespace, own) {
		return kvstore.Result{}, meta.Errorf(meta.ErrUnavailable, "catalog: %w", ctx.Err())
	}
	select {
	case <-own.done:
		return own.result, own.err
	default:
		return kvstore.Result{}, meta.Errorf(meta.ErrUnknown, "catalog: %w", ctx.Err())
	}
}

// commitTogether ends all creations of a batch.
func (x rowCounts) commitTogether(namespace string, batch []*creation) {
	for len(batch) > 0 {
		r, err := x.tryTogether(namespace, batch)
		if err != nil && !errors.Is(err, meta.ErrUnknown) && len(batch) > 1 { // The error may be that of only one.
			for i := range batch {
				x.commitTogether(namespace, batch[i:i+1])
			}
			return
		}
		if _, exceeded := errors.AsType[*QuotaExceeded](err); exceeded {
			err = nil
		}
		var again []*creation
		if err == nil && !r.Applied {
			again = withoutRefused(batch, r)
		}
		for _, member := range batch {
			if !slices.Contains(again, member) {
				member.end(r, err)
			}
		}
		batch = again
	}
}

// withoutRefused returns the creations whose comparisons held. If all did, it returns none, because the conflict is then
// one of the counts or the format level, and the callers wait before they try again.
func withoutRefused(batch []*creation, r kvstore.Result) []*creation {
	held := slices.DeleteFunc(slices.Clone(batch), func(c *creation) bool {
		return slices.ContainsFunc(c.change.If, func(x kvstore.Compare) bool { return !x.HoldsFor(r.Found[x.Key]) })
	})
	if len(held) == len(batch) {
		return nil
	}
	return held
}

// whileAnyWaits returns a context that ends when all callers have given up.
func whileAnyWaits(batch []*creation) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(readscope.New(context.WithoutCancel(batch[0].ctx)))
	go func() {
		defer cancel()
		for _, member := range batch {
			select {
			case <-member.ctx.Done():
			case <-ctx.Done():
			}
		}
	}()
	return ctx, cancel
}

func (x rowCounts) tryTogether(namespace string, batch []*creation) (kvstore.Result, error) {
	ctx, cancel := whileAnyWaits(batch)
	defer cancel()
	var added Usage
	for _, member := range batch {
		added.Streams += member.added.Streams
		added.Shards += member.added.Shards
		added.Queues += member.added.Queues
		added.Names += member.added.Names
	}
	counts, err := x.reserve(ctx, namespace, added)
	if err != nil {
		return kvstore.Result{}, err
	}
	var all kvstore.Transaction
	for _, member := range batch {
		all.If = append(all.If, member.change.If...)
		all.Then = append(all.Then, member.change.Then...)
	}
	return x.c.commit(ctx, kvstore.Transaction{If: append(all.If, counts.If...), Then: append(all.Then, counts.Then...)})
}
