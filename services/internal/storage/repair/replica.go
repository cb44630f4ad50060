package repair

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/wal"
)

// A replica with unreadable entries is repaired in steps, the least destructive first:
//
//	leader:    grants the next epoch to a healthy member. Without one, it archives the records
//	           before the damage, and then lets the other corrupt members try theirs.
//	follower:  asks the leader to archive its tail, so that the bad entries leave the log.
//	           If that does not help and the other members are a healthy majority, it
//	           discards its log and is sent the leader's.
//
// A replica that the others cannot replace stays as it is until an operator abandons it.
const (
	repairFirst   = 100 * time.Millisecond // pause after the first step; doubles
	repairLongest = 2 * time.Second
	repairTimeout = 5 * time.Second  // of one request to the catalog or another broker
	discardAfter  = 10 * time.Second // how long a follower waits for the leader to archive
	repairWorkers = 32               // steps that run at once; half of them are for first steps
)

// logRepair is the repair of one shard.
type logRepair struct {
	*Runner
	number wal.ShardNumber
	s      Shard // nil before the first attempt

	following time.Time // when another broker was first seen to lead; zero while this one leads
	passed    meta.LSN  // the archived end, plus one, when a member not known to be healthy was made leader
	newEpoch  bool      // the log was discarded and the leader may not have noticed
}

// attempt takes one step. It returns nil once the shard's log is readable or the shard is gone.
func (r *logRepair) attempt(ctx context.Context) error {
	if r.s == nil {
		if r.s = r.opts.Host.Shard(r.number); r.s == nil {
			return nil
		}
	} else if _, damaged := r.s.Corruption(); !damaged { // A record that removes the entries may not be in the log yet.
		return nil
	}
	if corrupt, _ := r.s.Verify(ctx); !corrupt {
		return nil
	}
	if err := r.step(ctx); err != nil && ctx.Err() == nil {
		r.failures.Inc()
		return fmt.Errorf("shard %s: %w", r.s.ID(), err)
	}
	return job.ErrAgain
}

func (r *logRepair) step(ctx context.Context) error {
	s := r.s
	c, _ := s.Corruption()
	reading, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	row, err := r.opts.Catalog.Shard(reading, s.ID())
	if err != nil {
		return err
	}
	if r.newEpoch {
		// An idle leader sends nothing. In a new epoch it examines every member again.
		err := r.grant(ctx, row, row.Leader, row.Boot)
		r.newEpoch = err != nil
		return err
	}
	if row.State != catalog.ShardServed {
		return nil
	}
	if c == nil {
		// The replica is untrusted already, and a leader refills it. An idle shard may have none.
		return r.opts.Host.Elect(reading, row)
	}
	others := surveyMembers(ctx, r.opts.Host.Survey, row, r.opts.Host.Reachable())
	if row.Leader == r.opts.Host.Self() {
		r.following = time.Time{}
		return r.resign(ctx, c, row, others)
	}
	return r.rebuild(ctx, c, row, others)
}

// resign makes another member the leader. If there is none to try, it has the readable
// records archived.
func (r *logRepair) resign(ctx context.Context, c *Corruption, row catalog.ShardRow, others memberHealth) error {
	s := r.s
	archived := s.ArchivedEnd() + 1
	var to catalog.BrokerRow
	healthy, found := false, false
	if len(others.healthy) > 0 {
		to, healthy = r.opts.Host.Successor(row, others.healthy)
	}
	if !healthy && r.passed != archived {
		// A member that did not answer may be healthy. One that is corrupt too may be able
		// to read further than this one.
		if to, found = nextBroker(others.unknown, r.opts.Host.Self().Broker); !found && !c.Salvageable {
			to, found = nextBroker(others.unhealthy, r.opts.Host.Self().Broker)
		}
	}
	s.NoteLeading(c, !healthy && !found)
	if !healthy && !found {
		return nil
	}
	if err := r.grant(ctx, row, meta.Member{Broker: to.ID, Storage: to.Storage}, to.Boot); err != nil {
		return err
	}
	if !healthy {
		r.passed = archived
	}
	r.opts.Logger.Warn("resigned as leader because the log is corrupt", "shard", s.ID().String(), "successor", to.ID)
	return nil
}

// nextBroker returns the broker that follows an id in the ring of ids. The list is sorted.
func nextBroker(list []catalog.BrokerRow, id meta.BrokerID) (catalog.BrokerRow, bool) {
	if len(list) == 0 {
		return catalog.BrokerRow{}, false
	}
	return list[max(0, slices.IndexFunc(list, func(row catalog.BrokerRow) bool { return row.ID > id }))], true
}

// rebuild repairs a follower.
func (r *logRepair) rebuild(ctx context.Context, c *Corruption, row catalog.ShardRow, others memberHealth) error {
	s := r.s
	if r.following.IsZero() {
		r.following = time.Now()
	}
	if s.NoteFollowing(c, time.Since(r.following) >= discardAfter && others.majorityOf(row)) {
		r.newEpoch = true
		r.opts.Logger.Warn("discarded a corrupt replica; it is copied again from the leader", "shard", s.ID().String())
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	return r.opts.Host.Flush(ctx, row.Leader.Broker, s.ID())
}

func (r *logRepair) grant(ctx context.Context, row catalog.ShardRow, to meta.Member, boot meta.BootNonce) error {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	_, err := r.opts.Catalog.Shards().Grant(ctx, row, to, boot, nil)
	return err
}
