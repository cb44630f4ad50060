package api

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// StreamDeleted says that the incarnation which a request addressed no longer exists.
type StreamDeleted struct {
	Stream  meta.StreamName
	Asked   meta.Incarnation
	Current meta.Incarnation // The incarnation that has the name now; 0 if none is known.

	err error // The report of the lower layer, if there was one.
}

// Error implements error.
func (e *StreamDeleted) Error() string { return e.Unwrap().Error() }

// Unwrap returns an error that matches meta.ErrDeleted.
func (e *StreamDeleted) Unwrap() error {
	if e.err != nil {
		return e.err
	}
	return meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted, and the current incarnation is %d", e.Stream, e.Asked, e.Current)
}

// NameDeleted turns meta.ErrDeleted into a [StreamDeleted] and returns other errors unchanged.
func NameDeleted(n meta.StreamName, asked meta.Incarnation, err error) error {
	if !errors.Is(err, meta.ErrDeleted) {
		return err
	}
	if _, ok := errors.AsType[*StreamDeleted](err); ok {
		return err
	}
	return &StreamDeleted{Stream: n, Asked: asked, err: err}
}

// Rewound says that a position belongs to an earlier lineage of the shard and is not known to be
// valid in the current one.
type Rewound struct {
	Asked, Current meta.Lineage
	Cut            *meta.Offset // Positions up to this offset are still valid; nil if unknown.
}

// Error implements error.
func (e *Rewound) Error() string {
	return fmt.Sprintf("the position belongs to lineage %s, but the shard was rewound and is now in lineage %s, so the same offsets may hold different records: start from an offset or a time that you trust, without a lineage",
		meta.Hex(e.Asked), meta.Hex(e.Current))
}

// CompleteTimeout bounds the catalog reads that add figures to an error.
const CompleteTimeout = time.Second

// Complete adds the figures that the source of an error did not have: the leader's address, and
// the incarnation that now has a deleted stream's name. Operations on a stream defer it.
func (c *Core) Complete(ctx context.Context, err *error) {
	if *err == nil {
		return
	}
	// A wrapped NotLeader is left alone, because replacing it would lose what the wrapper says.
	if other, ok := (*err).(*meta.NotLeader); ok && other.Leader != "" && other.Address == "" {
		*err = &meta.NotLeader{Leader: other.Leader, Address: c.Broker.Registry().Address(other.Leader)}
	} else if gone, ok := errors.AsType[*StreamDeleted](*err); ok && gone.Current == 0 {
		ctx, cancel := context.WithTimeout(ctx, CompleteTimeout)
		defer cancel()
		if row, err := c.Catalog.Stream(ctx, gone.Stream); err == nil && row.Incarnation != gone.Asked {
			gone.Current = row.Incarnation
		}
	}
}

// WithCut sets the cut of a [Rewound] error if the catalog has it.
func (c *Core) WithCut(ctx context.Context, id meta.ShardID, err error) error {
	rewound, ok := errors.AsType[*Rewound](err)
	if !ok {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, CompleteTimeout)
	defer cancel()
	row, readErr := c.Catalog.Shard(ctx, id)
	if readErr != nil || row.Lineage != rewound.Current {
		return err
	}
	timeline, _ := c.Catalog.Timelines().Get(ctx, row) // After a failure the cut stays unknown.
	if fork, known := timeline.Find(rewound.Asked); known && fork.Lineage != row.Lineage {
		rewound.Cut = &fork.Next
	}
	return err
}

// CorruptBatch returns the error for a stored batch that cannot be decoded.
func CorruptBatch(e *entry.Entry, err error) error {
	return meta.Errorf(meta.ErrCorrupt, "the batch at offset %d: %w", e.Offset, err)
}
