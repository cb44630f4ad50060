package edge

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
)

// completeTimeout bounds the catalog read that completes an error.
const completeTimeout = time.Second

// complete adds to an error the figures that the code that made it did not have: the leader's
// address, and the incarnation that has a deleted stream's name now.
func (s *Server) complete(ctx context.Context, err error) error {
	if other, ok := err.(*meta.NotLeader); ok && other.Leader != "" && other.Address == "" {
		return &meta.NotLeader{Leader: other.Leader, Address: s.broker.Address(other.Leader)}
	}
	if gone, ok := errors.AsType[*deletedError](err); ok && gone.current == 0 {
		ctx, cancel := context.WithTimeout(ctx, completeTimeout)
		defer cancel()
		if row, err := s.opts.Catalog.Stream(ctx, gone.stream); err == nil && row.Incarnation != gone.asked {
			gone.current = row.Incarnation
		}
	}
	return err
}

// withCut adds to a refused position of an earlier lineage the offset up to which such
// positions are valid, if the catalog has it.
func (s *Server) withCut(ctx context.Context, id meta.ShardID, err error) error {
	rewound, ok := errors.AsType[*rewoundError](err)
	if !ok {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	row, unread := s.opts.Catalog.Shard(ctx, id)
	if unread != nil || row.Lineage != rewound.lineage {
		return err
	}
	cuts, _ := s.opts.Catalog.Cuts(ctx, row) // without them the offset is not known
	for _, cut := range cuts {
		if cut.Lineage == rewound.asked {
			rewound.cut = new(uint64(cut.Next))
		}
	}
	return err
}
