package archive

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/clock"
	"github.com/varve-io/varve/services/internal/storage/compaction"
)

// compactionClock returns the clock for the shard's next job, or the reason why none may run.
//
// A feed needs a verified clock. Its manifest records the time of each erasure, and a time that is too late would
// hide the purges up to it.
func (t *Tracker) compactionClock() (clock.Ages, error) {
	if !t.shard.Status().Config.IsFeed() {
		return t.a.opts.Clock.Ages()
	}
	now, err := t.a.opts.Clock.VerifiedTime()
	return clock.Ages{Now: now}, err
}

// wallTime is [compaction.Job.Now].
func (a *Archiver) wallTime() (meta.Micros, error) {
	ages, err := a.opts.Clock.Ages()
	return ages.Now, err
}

// extendAges adds to each age of a policy the time that does not count toward it.
func extendAges(p *compaction.Policy, ages clock.Ages) {
	if ages.Uncounted(meta.RequestLifetime) > 0 { // A job could not tell which requests may still be repeated.
		p.Lag = max(p.Lag, meta.RequestLifetime)
	}
	lateLag := ages.Uncounted(p.Lag)
	if p.Window > 0 { // A job is due in its middle.
		p.Window += 2 * (ages.Uncounted(p.Lag+p.Window/2) - lateLag)
	}
	p.Lag += lateLag
	p.DeleteRetention += ages.Uncounted(p.DeleteRetention)
}
