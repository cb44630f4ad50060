package broker

import (
	"context"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/wal"
)

// upkeepHost implements [upkeep.Host].
type upkeepHost struct{ b *Broker }

func (h upkeepHost) Shards() int    { return h.b.shards.len() }
func (h upkeepHost) Stopping() bool { return h.b.closing.Load() }

func (h upkeepHost) WakeArchiver() {
	if h.b.archiver != nil { // A log whose budget was lowered reports pressure while it opens.
		h.b.archiver.Wake()
	}
}

func (h upkeepHost) Capture(yield func(wal.ShardNumber, []byte) bool) {
	for _, s := range h.b.shards.all() {
		if !s.encode(yield) {
			return
		}
	}
}

func (h upkeepHost) Rest() {
	for _, s := range h.b.busy.take(&h.b.busy.used) {
		s.rest()
	}
}

func (h upkeepHost) Tick() {
	for _, s := range h.b.busy.take(&h.b.busy.buried) {
		s.retryForget()
	}
	h.b.archiver.Tick()
	h.b.streams.Prune()
	h.b.cursors.Prune()
	h.b.hibernated.Prune()
}

func (h upkeepHost) ReportSynced(ctx context.Context) error {
	return h.b.opts.Catalog.DataDirs().NoteSynced(ctx, h.b.copyRow())
}

// purgeSoon starts the removal of deleted streams and snapshots now.
func (c *components) purgeSoon() {
	c.housekeeper.Wake()
	job.Notify(c.retentionDue)
	c.gc.Wake()
}
