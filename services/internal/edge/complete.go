package edge

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
)

// successorTimeout bounds the catalog read that completes an error.
const successorTimeout = time.Second

// complete adds to an error the figures that the code that made it did not have: the leader's
// address, and the incarnation that has a deleted stream's name now.
func (s *Server) complete(ctx context.Context, err error) error {
	if other, ok := err.(*meta.NotLeader); ok && other.Leader != "" && other.Address == "" {
		return &meta.NotLeader{Leader: other.Leader, Address: s.broker.Address(other.Leader)}
	}
	if gone, ok := errors.AsType[*deletedError](err); ok && gone.current == 0 {
		ctx, cancel := context.WithTimeout(ctx, successorTimeout)
		defer cancel()
		if row, err := s.opts.Catalog.Stream(ctx, gone.stream); err == nil && row.Incarnation != gone.asked {
			gone.current = row.Incarnation
		}
	}
	return err
}
