package sdk

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// Transaction describes the current or last transaction of a transactional id.
type Transaction = varvev1.Transaction

// Transactions returns the oldest 1,000 unfinished transactions of a namespace, or of all if it is empty.
func (c *Client) Transactions(ctx context.Context, namespace string) ([]*Transaction, error) {
	r, err := call(ctx, c, "list transactions", readOnly, &varvev1.ListTransactionsRequest{Namespace: namespace},
		func(e *endpoint, ctx context.Context, r *varvev1.ListTransactionsRequest) (*varvev1.ListTransactionsResponse, error) {
			return e.transactions.ListTransactions(ctx, r)
		})
	return r.GetTransactions(), err
}

// DescribeTransaction returns the transaction of an id, "namespace/id", and whom it holds back.
func (c *Client) DescribeTransaction(ctx context.Context, id string) (*Transaction, error) {
	r, err := call(ctx, c, "describe transaction "+id, readOnly, &varvev1.DescribeTransactionRequest{Id: fullName(id)},
		func(e *endpoint, ctx context.Context, r *varvev1.DescribeTransactionRequest) (*varvev1.DescribeTransactionResponse, error) {
			return e.transactions.DescribeTransaction(ctx, r)
		})
	return r.GetTransaction(), err
}

// AbortTransaction aborts the open transaction of an id as its timeout would, and reports whether there was one.
func (c *Client) AbortTransaction(ctx context.Context, id string) (bool, error) {
	return c.abortTransaction(ctx, &varvev1.AbortTransactionRequest{Id: fullName(id)})
}

// DeleteTransactionalID is [Client.AbortTransaction] that also deletes the id, so that any token can use it again.
func (c *Client) DeleteTransactionalID(ctx context.Context, id string) (bool, error) {
	return c.abortTransaction(ctx, &varvev1.AbortTransactionRequest{Id: fullName(id), Delete: true})
}

func (c *Client) abortTransaction(ctx context.Context, request *varvev1.AbortTransactionRequest) (bool, error) {
	r, err := call(ctx, c, "abort transaction "+request.GetId(), certain, request,
		func(e *endpoint, ctx context.Context, r *varvev1.AbortTransactionRequest) (*varvev1.AbortTransactionResponse, error) {
			return e.transactions.AbortTransaction(ctx, r)
		})
	return r.GetAborted(), err
}
