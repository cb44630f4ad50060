package edge

import (
	"context"
	"net/http"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/broker"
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

// acceptsLineage refuses a session that would go on in a later lineage if its client may not
// understand that. The SDK of the first release takes a page of another lineage for a deleted
// stream. It asks for batches, sets a heartbeat and does not send [link.LineageHeader].
func (g *reading) acceptsLineage(header http.Header, r *varvev1.ReadSessionRequest) error {
	asked := meta.Lineage(r.GetRead().GetLineage())
	if g.lineage == 0 || g.lineage == asked {
		return nil
	}
	if g.sel.format == varvev1.Format_FORMAT_BATCHES && r.GetHeartbeat() != nil && header.Get(link.LineageHeader) == "" {
		return &rewoundError{asked: asked, lineage: g.lineage}
	}
	return nil
}

// sameLineage ends a read whose shard has changed its lineage since the read began. The
// client's next request has its position checked against the cut.
func (g *reading) sameLineage(e broker.Ends) error {
	if g.lineage != 0 && g.lineage != e.Lineage {
		return meta.Errorf(meta.ErrUnavailable, "shard %s has gone on in a new lineage during the read: try again from the same offset and lineage", g.id)
	}
	return nil
}
