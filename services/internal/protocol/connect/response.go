package connect

import (
	"context"
	"errors"
	"net/http"
	"path"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// This file charges the responses that package api does not charge while it loads them.

const (
	// listingBytes is the memory that is reserved for a page of a listing: 1,000 entries of about 1 KiB.
	listingBytes = 1 << 20
	// blockBytes is the usual size of a block of a segment.
	blockBytes = 1 << 20
)

// isListing reports whether a procedure returns a page of the catalog. Keys and dead letters are charged
// by their size, and the state of the cluster must be visible while memory is short.
func isListing(procedure string) bool {
	switch {
	case procedure == varvev1connect.TableServiceListKeysProcedure, procedure == varvev1connect.QueueServiceListDeadLettersProcedure:
		return false
	case strings.Contains(procedure, varvev1connect.ClusterServiceName), strings.Contains(procedure, varvev1connect.HealthServiceName):
		return false
	case strings.Contains(procedure, varvev1connect.BackgroundServiceName):
		return false
	}
	return strings.HasPrefix(path.Base(procedure), "List")
}

// reserveListing reserves the memory for a listing, and nothing for other procedures.
func reserveListing(ctx context.Context, procedure string) (budget.Reservation, error) {
	if !isListing(procedure) {
		return budget.Reservation{}, nil
	}
	return budget.Reserve(ctx, budget.Catalog, listingBytes)
}

// sending charges a message before it is encoded, as far as that has not happened before it was loaded.
func (c *call) sending(message any) {
	if m, ok := message.(proto.Message); ok {
		c.response.Sending(budget.Copies*int64(proto.Size(m)), c.endWrites)
	}
}

// replyLoad is the client for one forwarded call that changes nothing and may have a large reply. It reserves the
// memory for that reply when its headers have arrived, so a call that waits for records holds none.
type replyLoad struct {
	connect.HTTPClient
	reserved budget.Reservation
	refusal  error
}

// Do implements connect.HTTPClient.
func (l *replyLoad) Do(r *http.Request) (*http.Response, error) {
	response, err := l.HTTPClient.Do(r)
	if err != nil {
		return nil, err
	}
	size := response.ContentLength
	if size < 0 {
		size = batch.MaxBatch
	}
	l.reserved, l.refusal = budget.Reserve(r.Context(), budget.Local, budget.Copies*size)
	if l.refusal != nil {
		return nil, errors.Join(l.refusal, response.Body.Close())
	}
	return response, nil
}

// charged returns a forwarder for one such call. The caller passes its result to done, which converts the error.
func (f *forwarder) charged() (_ *forwarder, done func(proto.Message, error) error) {
	l := &replyLoad{HTTPClient: f.client}
	return &forwarder{clients: f.clients, client: l, peers: f.peers, hop: f.hop}, func(reply proto.Message, err error) error {
		if l.refusal != nil {
			return l.refusal
		}
		l.reserved.Keep(budget.Copies * int64(proto.Size(reply)))
		return leaderErrorIn(err)
	}
}

// awaitMemory waits until the next message of a relayed session would fit, or until ctx ends. The memory is not
// kept, because that message may take long to come.
func awaitMemory(ctx context.Context, bytes int64) {
	for ctx.Err() == nil {
		if reserved, err := budget.Reserve(ctx, budget.Local, bytes); err == nil {
			reserved.Keep(0)
			return
		}
	}
}
