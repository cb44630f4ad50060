package restore

import (
	"context"
	"fmt"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// lossesShown is how many losses an error lists.
const lossesShown = 20

// checkLosses fails if archived data is missing and the operator has not accepted that.
func (r *restorer) checkLosses(p *Plan) error {
	losses := p.Archive.Losses
	if len(losses) == 0 || r.AcceptLoss {
		return nil
	}
	var list strings.Builder
	for _, loss := range losses[:min(len(losses), lossesShown)] {
		fmt.Fprintf(&list, "\n  %s", loss)
	}
	if more := len(losses) - lossesShown; more > 0 {
		fmt.Fprintf(&list, "\n  and %d more, which --dry-run --accept-loss lists", more)
	}
	return meta.Errorf(meta.ErrCorrupt, "archived data is missing from the bucket: put the objects back and run the command again, or add --accept-loss to restore what is left%s", list.String())
}

// publishCuts gives the new generation its first root, if the old cluster had shared objects.
func (r *restorer) publishCuts(ctx context.Context, p *Plan) error {
	if p.Archive.Packs == nil {
		return nil
	}
	t := r.target
	// The snapshot may have been taken before the feature was finalized.
	if err := t.Catalog.Import(ctx, catalog.Export{Features: []string{catalog.FeatureSharedObjects}}); err != nil {
		return err
	}
	if err := t.Store.PublishCuts(ctx, p.Archive.Packs, p.cuts); err != nil {
		return err
	}
	return t.Catalog.InitPackRoot(ctx, t.Store.Generation(), tiering.FirstRoot)
}
