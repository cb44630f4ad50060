package control

import (
	"context"
	"errors"
	"time"

	"golang.org/x/time/rate"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// The shards of a lost broker get leaders at a bounded rate. A request elects one at once, and
// elections for thousands of idle shards would only delay that. Usually the broker is back first.
const lostAtOnce, lostPerSecond = 512, 100

const leaderWorkers = 32

// leaders gives another leader to the shards of a broker that is lost, drains, is
// demoted, or came back as another copy.
func (t *term) leaders() *round {
	prompt := rate.NewLimiter(lostPerSecond/10, lostAtOnce)
	return &round{
		term: t, name: "shards get other leaders", workers: leaderWorkers, recheck: 5 * time.Second,
		due: func(is standing) (at time.Time, ok bool) {
			return is.since, is.missing || is.row.Draining || is.fitness.Demoted()
		},
		see: func(ctx context.Context, r *roll, broker meta.BrokerID, row catalog.ShardRow) (outcome, error) {
			if row.Leader.Broker != broker {
				return settled, nil
			}
			_, o, err := t.handOver(ctx, r, row)
			if o == changed && r.known[broker].missing && !prompt.Allow() {
				job.Sleep(ctx, leaderWorkers*time.Second/lostPerSecond) // The workers pause together, and share a commit.
			}
			return o, err
		},
	}
}

// handOver grants a shard's next epoch to another member if it needs another leader,
// and returns the row as it stands then. An error means that nothing can be done now,
// for this shard or any other.
func (t *term) handOver(ctx context.Context, r *roll, row catalog.ShardRow) (catalog.ShardRow, outcome, error) {
	done := settled
	for range 4 {
		to, needed, ok := r.successor(row)
		switch {
		case !needed:
			return row, done, nil
		case !ok && r.held(row.Leader.Broker):
			return row, again, nil
		case !ok:
			return row, blocked, nil
		}
		next, err := t.grant(ctx, row, to)
		switch {
		case errors.Is(err, meta.ErrNotFound):
			return row, settled, nil // deleted meanwhile
		case err != nil && holdsUp(err):
			return row, again, err
		case err != nil:
			t.Logger.Error("cannot assign a new leader to a shard", "shard", row.ID.String(), "error", err)
			return row, again, nil
		}
		row, done = next, changed
	}
	return row, again, nil // the registrations that were read are too old
}
