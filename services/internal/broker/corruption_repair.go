package broker

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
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
	repairWorkers = 16               // steps that run at once
)

// repairs is a broker's bookkeeping of shards with a corrupt log.
type repairs struct {
	turns      chan struct{} // holds a token for each step that runs
	failures   prometheus.Counter
	checkpoint atomic.Bool // a checkpoint is wanted

	mu      sync.Mutex
	running map[wal.ShardNumber]bool
}

// checkpointSoon has the upkeep write a checkpoint.
func (b *Broker) checkpointSoon() {
	b.repairs.checkpoint.Store(true)
	poke(b.wakeUp)
}

// repairSoon starts the repair of a shard whose log failed a read. It reports whether none
// was running. It does not block, since the log calls it.
func (b *Broker) repairSoon(n wal.ShardNumber) bool {
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	if b.repairs.running[n] {
		return false
	}
	if b.repairs.running == nil || b.closing.Load() {
		return true // not started yet, or stopping: the start verifies the log
	}
	b.repairs.running[n] = true
	b.opts.Group.Go("repair", func(ctx context.Context) error {
		id := b.log.Tail(n).ID
		s := b.shards.find(id)
		if s != nil {
			(&logRepair{s: s}).run(ctx)
		}
		b.repairs.mu.Lock()
		defer b.repairs.mu.Unlock()
		delete(b.repairs.running, n)
		return nil
	})
	return true
}

// startRepairs allows repairs, and starts those of the shards that were corrupt at the start.
func (b *Broker) startRepairs() {
	b.repairs.mu.Lock()
	b.repairs.running = map[wal.ShardNumber]bool{}
	b.repairs.mu.Unlock()
	for _, s := range b.shards.all() {
		s.mu.Lock()
		if s.corruption != nil {
			b.repairSoon(s.number)
		}
		s.mu.Unlock()
	}
}

// logRepair is the repair of one shard.
type logRepair struct {
	s *shard

	following moment   // since when another broker leads; 0 while this one does
	passed    meta.LSN // the archived end, plus one, when a member not known to be healthy was made leader
	newEpoch  bool     // the log was discarded and the leader may not have noticed
}

// run takes steps until the shard's log is readable or the shard is gone.
func (r *logRepair) run(ctx context.Context) {
	b := r.s.b
	for wait := repairFirst; ; wait = min(2*wait, repairLongest) {
		select {
		case b.repairs.turns <- struct{}{}:
		case <-ctx.Done():
			return
		}
		corrupt, err := r.s.verifyLog(ctx)
		if corrupt {
			err = r.step(ctx)
		}
		<-b.repairs.turns
		if !corrupt || ctx.Err() != nil {
			return
		}
		if err != nil {
			b.repairs.failures.Inc()
			b.opts.Logger.Debug("a step of a repair failed; trying again", "shard", r.s.id.String(), "error", err)
		}
		pause(ctx, wait)
		r.s.mu.Lock()
		corrupt = r.s.corruption != nil
		r.s.mu.Unlock()
		if !corrupt { // a record that removes the entries may not be in the log yet
			return
		}
	}
}

func (r *logRepair) step(ctx context.Context) error {
	s, b := r.s, r.s.b
	s.mu.Lock()
	c := s.corrupt()
	s.mu.Unlock()
	if c == nil && !r.newEpoch {
		return nil // it is untrusted already, and a leader refills it
	}
	reading, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	row, err := b.opts.Catalog.Shard(reading, s.id)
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
	others := b.surveyMembers(ctx, row)
	if row.Leader == b.self {
		r.following = 0
		return r.resign(ctx, c, row, others)
	}
	return r.rebuild(ctx, c, row, others)
}

// resign makes another member the leader. If there is none to try, it has the readable
// records archived.
func (r *logRepair) resign(ctx context.Context, c *corruption, row catalog.ShardRow, others memberHealth) error {
	s, b := r.s, r.s.b
	s.mu.Lock()
	archived := s.durable.View().ArchivedEnd + 1
	s.mu.Unlock()
	var to catalog.BrokerRow
	healthy, found := false, false
	if len(others.healthy) > 0 {
		to, healthy = b.opts.Cluster.Successor(row, others.healthy, b.self.Broker)
	}
	if !healthy && r.passed != archived {
		// A member that did not answer may be healthy. One that is corrupt too may be able
		// to read further than this one.
		if to, found = nextBroker(others.unknown, b.self.Broker); !found && !c.salvageable {
			to, found = nextBroker(others.unhealthy, b.self.Broker)
		}
	}
	s.mu.Lock()
	if c.stuck = !healthy && !found; c.stuck && c.salvageable {
		s.archive.Request(c.First - 1)
	}
	if s.corruption == c {
		s.alarm = s.corruptionError()
	}
	s.mu.Unlock()
	if !healthy && !found {
		return nil
	}
	if err := r.grant(ctx, row, meta.Member{Broker: to.ID, Storage: to.Storage}, to.Boot); err != nil {
		return err
	}
	if !healthy {
		r.passed = archived
	}
	b.opts.Logger.Warn("resigned as leader because the log is corrupt", "shard", s.id.String(), "successor", to.ID)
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
func (r *logRepair) rebuild(ctx context.Context, c *corruption, row catalog.ShardRow, others memberHealth) error {
	s, b := r.s, r.s.b
	if r.following == 0 {
		r.following = b.moment()
	}
	s.mu.Lock()
	c.stuck = false
	if s.corruption == c && r.following.age(b.moment()) >= discardAfter && others.majorityOf(row) {
		s.discard()
		s.mu.Unlock()
		r.newEpoch = true
		b.opts.Logger.Warn("discarded a corrupt replica; it is copied again from the leader", "shard", s.id.String())
		return nil
	}
	s.mu.Unlock()
	leader, runs := b.registry.Find(row.Leader.Broker)
	if !runs {
		return meta.Errorf(meta.ErrUnavailable, "its leader, %s, does not run", row.Leader.Broker)
	}
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	done, err := b.opts.Cluster.Capture(ctx, leader, []meta.ShardID{s.id})
	for _, c := range done {
		err = errors.Join(err, c.Err)
	}
	return err
}

func (r *logRepair) grant(ctx context.Context, row catalog.ShardRow, to meta.Member, boot meta.BootNonce) error {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	_, err := r.s.b.opts.Catalog.Grant(ctx, row, to, boot, nil)
	return err
}

// memberHealth sorts a shard's other members that run, each list by broker id.
type memberHealth struct {
	healthy   []catalog.BrokerRow // trusted, and without known corruption
	unhealthy []catalog.BrokerRow
	unknown   []catalog.BrokerRow // reachable, but gave no answer
}

// majorityOf reports whether the healthy members hold everything that is committed and can
// elect a leader.
func (h memberHealth) majorityOf(row catalog.ShardRow) bool {
	return len(h.healthy) > len(row.Members)/2
}

// surveyMembers asks the shard's other members about their replicas.
func (b *Broker) surveyMembers(ctx context.Context, row catalog.ShardRow) memberHealth {
	if b.opts.Cluster == nil {
		return memberHealth{}
	}
	reachable := slices.DeleteFunc(slices.Clone(b.registry.All()), func(r catalog.BrokerRow) bool { return r.ID == b.self.Broker || !b.network.Reaches(r.ID) })
	return surveyMembers(ctx, b.opts.Cluster, row, reachable)
}

// surveyMembers asks those of the brokers that are members of the shard.
func surveyMembers(ctx context.Context, cluster *Cluster, row catalog.ShardRow, brokers []catalog.BrokerRow) (h memberHealth) {
	for _, broker := range brokers {
		member := meta.Member{Broker: broker.ID, Storage: broker.Storage}
		if !slices.Contains(row.Members, member) {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, repairTimeout)
		c, err := cluster.Survey(asking, broker, row.ID)
		cancel()
		switch {
		case err != nil:
			h.unknown = append(h.unknown, broker)
		case c != nil && c.Member == member && c.Whole && c.Lineage == row.Lineage:
			h.healthy = append(h.healthy, broker)
		default:
			h.unhealthy = append(h.unhealthy, broker)
		}
	}
	return h
}
