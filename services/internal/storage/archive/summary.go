package archive

import (
	"context"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// Summary returns the summary of the manifest that the shard's log knows to be written. The base
// is that of the shard's row, and is used while the lineage has no manifest of its own.
func (t *Tracker) Summary(ctx context.Context, written tiering.ManifestID, base catalog.Base) (tiering.Summary, error) {
	if written.Mark == 0 {
		return tiering.Summary{}, nil
	}
	if written.Mark == base.Mark {
		written = ManifestID(base)
	}
	known := t.cachedManifest()
	if known == nil && t.a.sharedBelow() > 0 {
		known, _ = t.derive(ctx, written.Mark, nil) // Summarize asks the bucket if that fails.
	}
	return t.a.opts.Store.Summarize(ctx, t.shard.ID(), written, known)
}
