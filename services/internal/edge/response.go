package edge

import (
	"context"
	"path"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/limit/budget"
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
	}
	return strings.HasPrefix(path.Base(procedure), "List")
}

// reserveListing reserves the memory for a listing, and nothing for other procedures.
func reserveListing(ctx context.Context, procedure string) (budget.Reservation, error) {
	if !isListing(procedure) {
		return budget.Reservation{}, nil
	}
	return budget.Reserve(ctx, budget.Remote, listingBytes)
}

// sending charges a message before it is encoded, as far as that has not happened before it was loaded.
func (c *call) sending(message any) {
	if m, ok := message.(proto.Message); ok {
		c.response.Sending(budget.Copies*int64(proto.Size(m)), c.endWrites)
	}
}
