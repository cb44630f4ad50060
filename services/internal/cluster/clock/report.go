package clock

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// reportEvery is how often a verified clock is written to the catalog, while the log is written
// or a stream has a retention by age. An idle broker writes nothing otherwise.
const reportEvery = 30 * time.Second

// report is the broker's situation when it last wrote the time to the catalog.
type report struct {
	at     instant // 0 if a report is due
	logged int64
	boots  []meta.BootNonce // of the other brokers
}

func (g *Guard) newReport() report {
	r := report{at: g.instant(), logged: g.opts.Host.BytesLogged()}
	for _, row := range g.opts.Brokers() {
		if row.ID != g.opts.Broker {
			r.boots = append(r.boots, row.Boot)
		}
	}
	return r
}

// due reports whether the time should be written again. A broker that has started since the
// last report may be waiting for it.
func (r report) due(now report, aging bool) bool {
	started := slices.ContainsFunc(now.boots, func(boot meta.BootNonce) bool { return !slices.Contains(r.boots, boot) })
	return r.at == 0 || started || r.at.age(now.at) >= reportEvery && (aging || now.logged != r.logged)
}

// Report writes the time to the catalog if the clock is verified or has steps, and reports whether it has.
// It logs no failure, because the broker logs an outage of the catalog itself.
func (g *Guard) Report(ctx context.Context) bool {
	c, now := g.state.Load(), g.read()
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	if len(c.steps) > 0 && c.anchor.wall > 1 {
		return g.opts.Catalog.Clock().NoteSteps(ctx, c.anchor.advance(now.at), c.steps) == nil
	}
	if !c.verified(now) || !c.corroborated && g.ExpirySuspended() != nil {
		return false
	}
	return g.opts.Catalog.Clock().NoteVerified(ctx, now.wall) == nil
}
