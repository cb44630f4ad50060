package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
)

const (
	// activeFor is how long after its last use a shard counts as active.
	activeFor = 10 * time.Second
	// drainFor is how long a handover waits for a shard's appends in flight.
	drainFor = 500 * time.Millisecond
	// maxAppendPause is how long a handover delays new appends if the catalog does not answer.
	maxAppendPause = time.Second
)

// HandOver moves the leadership of this broker's shards to other replicas where that is
// possible, so that a planned stop costs no more than an election. Of many idle shards it moves
// only some. The others get a leader at their next use, or from the controller.
func (b *Broker) HandOver(ctx context.Context) {
	if err := b.handOver(ctx, b.placer.pass); err != nil {
		b.opts.Logger.Warn("handing over a shard's leadership failed", "error", err)
	}
}

// handOver is [Broker.HandOver] with the function that moves one shard.
func (b *Broker) handOver(ctx context.Context, pass func(context.Context, meta.ShardID) (meta.BrokerID, error)) error {
	var passing errgroup.Group
	passing.SetLimit(maxGrants / 4)
	for i, s := range b.byUse(func(s *shard) bool { return s.serving.Load() && s.shared() }) {
		if ctx.Err() != nil || i >= promptShards && s.idle > activeFor {
			break
		}
		passing.Go(func() error {
			if to, err := pass(ctx, s.id); err != nil {
				return fmt.Errorf("shard %s to broker %q: %w", s.id, to, err)
			}
			return nil
		})
	}
	return passing.Wait()
}

// pass grants the next epoch of a shard that this broker leads to another member. It returns
// "" if no member can take it, or if another broker leads already.
func (p *placer) pass(ctx context.Context, id meta.ShardID) (to meta.BrokerID, err error) {
	b := p.b
	// An append that is in flight when the epoch changes has an unknown outcome, and a client without
	// a producer id cannot repeat it.
	s := b.serving(id, nil)
	if s != nil {
		defer s.pauseAppends()()
		s.drain(ctx)
	}
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil || row.Leader != b.self || row.Boot != b.boot {
		return "", err
	}
	next, ok := b.opts.Cluster.Successor(row, b.registry.All(), b.self.Broker)
	if !ok {
		return "", nil
	}
	granted, err := b.opts.Catalog.Shards().Grant(ctx, row, meta.Member{Broker: next.ID, Storage: next.Storage}, next.Boot, nil)
	if s != nil && err == nil {
		_ = s.tellRow(ctx, granted) // It redirects the paused appends. The watch brings the row too.
	}
	return next.ID, err
}

// pauseAppends makes new appends to a replicated shard wait.
func (s *shard) pauseAppends() (resume func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.others
	if o == nil || o.paused != nil {
		return func() {}
	}
	o.paused = make(chan struct{})
	resume = sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		close(o.paused)
		o.paused = nil
	})
	time.AfterFunc(maxAppendPause, resume)
	return resume
}

// drain waits until the proposals so far are committed and answered. It leaves most of the time of ctx
// to the grant and to other shards.
func (s *shard) drain(ctx context.Context) {
	limit := drainFor
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/8)
	}
	until := time.Now().Add(limit)
	time.Sleep(time.Millisecond) // An append may have been admitted just before the pause.
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return
	}
	proposal, last := s.next, s.durable.Last()
	for (s.wait.anyThrough(proposal) || s.seen.LSN < last) && s.serving.Load() && time.Now().Before(until) {
		s.mu.Unlock()
		time.Sleep(time.Millisecond)
		s.mu.Lock()
	}
}

// resignAll ends this broker's leadership of every replicated shard, so that waiting clients
// look for the new leader. Correctness does not depend on it.
func (p *placer) resignAll() {
	for _, s := range p.b.shards.all() {
		if !s.shared() {
			continue
		}
		s.resignCutOff()
	}
}

var errCutOff = meta.Errorf(meta.ErrUnavailable, "this broker cannot reach the catalog: try another broker")

// handOverIsolated gives away each served shard that has a majority among the lost brokers.
// It stops at the first failure, since the next check tries again.
func (p *placer) handOverIsolated(ctx context.Context, lost map[meta.BrokerID]bool) {
	b := p.b
	if b.Fitness().HearsNone() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leadTimeout)
	defer cancel()
	moved := 0
	for _, s := range b.shards.all() {
		if !s.serving.Load() || !s.hasMajorityAmong(lost) {
			continue
		}
		row, err := b.opts.Catalog.Shard(ctx, s.id)
		if err == nil {
			err = p.yieldIsolated(ctx, row)
		}
		if elsewhere(err) {
			moved++
		} else if err != nil && !errors.Is(err, meta.ErrNotFound) {
			break
		}
	}
	if moved > 0 {
		b.opts.Logger.Warn("this broker cannot reach the other replicas of shards that it led and has handed them over; check the network between the brokers", "shards", moved)
	}
}

func (s *shard) hasMajorityAmong(brokers map[meta.BrokerID]bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	if s.others != nil {
		for _, id := range s.others.brokers {
			if brokers[id] {
				n++
			}
		}
	}
	return n > int(s.row.Members)/2
}

// yieldIsolated grants the next epoch of a shard that this broker leads to another member, if
// a majority of the members is registered and unreachable from here. It returns a
// [meta.NotLeader] if it did, and nil if the shard stays.
func (p *placer) yieldIsolated(ctx context.Context, row catalog.ShardRow) error {
	b := p.b
	if row.Leader != b.self || row.Boot != b.boot {
		return nil
	}
	if b.Fitness().HearsNone() {
		return nil
	}
	beyond := slices.DeleteFunc(slices.Clone(b.registry.All()), func(r catalog.BrokerRow) bool {
		return r.ID == b.self.Broker || b.network.Reaches(r.ID) || !slices.Contains(row.Members, meta.Member{Broker: r.ID, Storage: r.Storage})
	})
	if len(beyond) <= len(row.Members)/2 {
		return nil
	}
	to, ok := b.opts.Cluster.Successor(row, beyond, "")
	if !ok {
		return nil
	}
	if _, err := b.opts.Catalog.Shards().Grant(ctx, row, meta.Member{Broker: to.ID, Storage: to.Storage}, to.Boot, nil); err != nil {
		return err
	}
	return &meta.NotLeader{Leader: to.ID}
}

// resignCutOff ends the leadership of a broker that has lost its lease.
func (s *shard) resignCutOff() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone == nil && s.awake != nil {
		s.step(replica.Resign{Reason: errCutOff})
	}
}
