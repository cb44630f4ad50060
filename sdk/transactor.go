package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const (
	// settleTimeout is how long a failed transaction tries to abort, even after its context has ended.
	settleTimeout = 5 * time.Second
	// temporaryIdle is how long an id that the client has chosen itself is reused. The server keeps it for longer.
	temporaryIdle = 5 * time.Minute
	// shardsAge is how long transactions go by the number of shards that they know of a stream.
	shardsAge = time.Second
)

// transactor is the producer of one transactional id.
type transactor struct {
	client    *Client
	namespace string
	options   TransactOptions
	turn      chan struct{} // It holds a token while a transaction uses the fields below.

	current    *varvev1.TransactionProducer
	unsettled  bool  // The last transaction may not have ended.
	committing bool  // Its commit may have been sent.
	fenced     error // Another client has taken the ID.
	used       time.Time
	streams    map[string]*varvev1.ProduceResponse
	looked     time.Time // When streams was last empty.
}

// transactors holds a client's producers: all that have an ID, and the idle ones of the others.
type transactors struct {
	mu    sync.Mutex
	named map[[2]string]*transactor
	idle  []*transactor
}

func (all *transactors) take(c *Client, namespace string, o TransactOptions) *transactor {
	all.mu.Lock()
	defer all.mu.Unlock()
	key := [2]string{namespace, o.ID}
	if t := all.named[key]; t != nil {
		return t
	}
	all.idle = slices.DeleteFunc(all.idle, func(t *transactor) bool { return time.Since(t.used) > temporaryIdle })
	for i, t := range slices.Backward(all.idle) {
		if t.namespace == namespace && t.options == o {
			all.idle = slices.Delete(all.idle, i, i+1)
			return t
		}
	}
	t := &transactor{client: c, namespace: namespace, options: o, turn: make(chan struct{}, 1), streams: map[string]*varvev1.ProduceResponse{}}
	if all.named == nil {
		all.named = map[[2]string]*transactor{}
	}
	if o.ID != "" {
		all.named[key] = t
	}
	return t
}

// transactor returns a producer that can begin a transaction. The caller must call its finish or release.
func (c *Client) transactor(ctx context.Context, namespace string, o TransactOptions) (_ *transactor, err error) {
	const op = "begin a transaction"
	o.Timeout = cmp.Or(o.Timeout, defaultTransactionTimeout)
	t := c.transactors.take(c, namespace, o)
	if t.options != o {
		return nil, invalidf(op, "an earlier transaction with the ID %q had other options", o.ID)
	}
	select {
	case t.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, &Error{Op: op, Applied: AppliedNo, Err: context.Cause(ctx)}
	}
	if err = t.fenced; err == nil && t.unsettled {
		_, err = t.settle(ctx)
	}
	if t.current == nil {
		err = t.initialize(ctx, op)
	}
	if err != nil {
		<-t.turn
		return nil, err
	}
	if time.Since(t.looked) > shardsAge {
		t.looked = time.Now()
		clear(t.streams)
	}
	return t, nil
}

func (t *transactor) initialize(ctx context.Context, op string) error {
	o := t.options
	r, err := call(ctx, t.client, op, always,
		&varvev1.InitTransactionsRequest{Id: t.namespace + "/" + o.ID, Timeout: durationpb.New(o.Timeout), Archive: o.Archive, Temporary: o.ID == ""},
		func(e *endpoint, ctx context.Context, r *varvev1.InitTransactionsRequest) (*varvev1.InitTransactionsResponse, error) {
			if r.GetTemporary() { // A late attempt then fences no producer.
				r.Id = fmt.Sprintf("%s/go-%016x", t.namespace, randomID())
			}
			return e.transactions.InitTransactions(ctx, r)
		})
	t.current = r.GetProducer()
	return err
}

// find returns the incarnation and the shards of a stream. Like an append, it may create the stream.
func (t *transactor) find(ctx context.Context, op, stream string) (_ *varvev1.ProduceResponse, err error) {
	if t.streams[stream] == nil {
		t.streams[stream], err = call(ctx, t.client, op, always, &varvev1.ProduceRequest{Stream: stream},
			func(e *endpoint, ctx context.Context, r *varvev1.ProduceRequest) (*varvev1.ProduceResponse, error) {
				return e.whole.Produce(ctx, r)
			})
	}
	return t.streams[stream], err
}

func (t *transactor) end(ctx context.Context, commit bool) error {
	r, err := call(ctx, t.client, "end a transaction", always, &varvev1.EndTransactionRequest{Producer: t.current, Commit: commit},
		func(e *endpoint, ctx context.Context, r *varvev1.EndTransactionRequest) (*varvev1.EndTransactionResponse, error) {
			return e.transactions.EndTransaction(ctx, r)
		})
	if t.unsettled = err != nil && !errors.Is(err, ErrNotFound); !t.unsettled { // An id that is lost has no producer.
		t.current = r.GetProducer()
	}
	if !commit && errors.Is(err, ErrProducerFenced) {
		t.fenced = &Error{Op: "begin a transaction as " + t.current.GetId(), Applied: AppliedNo, Err: ErrProducerFenced}
	}
	return err
}

// settle aborts the transaction, unless a commit has reached the server.
func (t *transactor) settle(ctx context.Context) (committed bool, err error) {
	if t.current == nil {
		return false, ErrNotFound
	}
	if err = t.end(ctx, false); !t.committing || !errors.Is(err, ErrInvalid) {
		return false, err
	}
	return true, t.end(ctx, true)
}

// finish commits, or aborts if the transaction has failed. It returns the result for the caller of Transact.
func (t *transactor) finish(ctx context.Context, failure error) error {
	defer t.release()
	if t.committing = failure == nil && ctx.Err() == nil; failure == nil {
		if failure = t.end(ctx, true); failure == nil {
			return nil
		}
	}
	clear(t.streams)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	committed, err := t.settle(ctx)
	e, ours := errors.AsType[*Error](failure)
	switch {
	case committed && err == nil:
		return nil
	case !ours:
	case e.Is(ErrProducerFenced) && err == nil, t.current == nil && e.Applied == AppliedNo && (t.committing || e.Is(ErrProducerFenced)):
		return &Error{Op: e.Op, Applied: AppliedNo, Err: fmt.Errorf("%w: %s", ErrTransactionAborted, e.Detail.GetMessage())}
	case t.committing && err == nil:
		e.Applied = AppliedNo
	}
	return failure
}

func (t *transactor) release() {
	reusable := t.options.ID == "" && !t.unsettled
	t.used = time.Now()
	<-t.turn
	if all := &t.client.transactors; reusable {
		all.mu.Lock()
		defer all.mu.Unlock()
		all.idle = append(all.idle, t)
	}
}
