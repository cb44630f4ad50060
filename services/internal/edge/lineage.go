package edge

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// continues refuses a cursor of another lineage than the shard's, unless it lies at or below
// the offset at which the two parted.
func (g *reading) continues(ctx context.Context, asked, current meta.Lineage, at meta.Offset) error {
	valid, err := g.s.broker.Continues(ctx, g.id, asked, current, at)
	if err == nil && !valid {
		return &rewoundError{asked: asked, lineage: current}
	}
	return err
}
