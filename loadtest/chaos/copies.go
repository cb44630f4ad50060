package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// These scenarios are about what a copy is worth. In each, three brokers acknowledge before
// they sync, so that a power cut takes records that a broker said it had.

// cast gives the brokers their parts: who leads the deciders' shard, and the others.
func (s *Stage) cast(ctx context.Context) (leader int, others []int, err error) {
	// On a slow machine no client may have reached a shard yet. It would then be formed
	// while a broker is cut off, with two replicas, and could not bear the loss of one.
	if err := s.served(ctx); err != nil {
		return 0, nil, err
	}
	if err := s.whole(ctx); err != nil {
		return 0, nil, err
	}
	if err := awaitHealthy(ctx, s.load.admin); err != nil { // This covers the small streams.
		return 0, nil, err
	}
	d, err := s.load.admin.DescribeShard(ctx, s.strictShard())
	if err != nil {
		return 0, nil, err
	}
	leader = -1
	for i := range s.Brokers {
		if cluster.Name(i) == d.GetLeader().GetBroker() {
			leader = i
		} else {
			others = append(others, i)
		}
	}
	if leader < 0 {
		return 0, nil, fmt.Errorf("%q leads, and is none of ours", d.GetLeader().GetBroker())
	}
	return leader, others, nil
}

func (s *Stage) strictShard() sdk.Shard {
	return sdk.Shard{Stream: s.load.strict.Stream, Incarnation: s.load.strict.Incarnation}
}

// behind cuts a broker off from all others, and waits until these serve without it: all
// that is acknowledged from then on is on them alone.
func (s *Stage) behind(ctx context.Context, alone int) error {
	for i := range s.Brokers {
		s.Network.Cut(i, alone)
		s.Network.Cut(alone, i)
	}
	if err := cluster.Sleep(ctx, 3*s.beat); err != nil {
		return err
	}
	return s.served(ctx)
}

// served waits until every shard of the load has a leader that answers.
func (s *Stage) served(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	for shard := range uint32(bulkShards) {
		if _, err := s.load.admin.CheckTail(waiting, sdk.Shard{Stream: s.load.bulk, Number: shard}); err != nil {
			return err
		}
	}
	_, err := s.load.admin.CheckTail(waiting, s.strictShard())
	return err
}

// shortCopies: A and B hold what C does not. B loses its tail with the power, and A dies.
// What is left must not go on without it: the shard waits until A is back.
func (s *Stage) shortCopies(ctx context.Context) error {
	a, others, err := s.cast(ctx)
	if err != nil {
		return err
	}
	b, c := others[0], others[1]
	if err := s.behind(ctx, c); err != nil {
		return err
	}
	for _, i := range []int{b, a} { // so that nothing passes between them any more
		s.Brokers[i].Pause()
		s.Brokers[i].Kill()
	}
	err = s.Brokers[b].Cut(disk.Nothing, 0)
	s.Network.Heal()
	s.Brokers[b].Start()
	if err = errors.Join(err, s.Brokers[b].Serving(ctx)); err == nil {
		_, err = s.waits(ctx, s.load.admin, s.strictShard())
	}
	s.Brokers[a].Start()
	return errors.Join(err, s.Serving(ctx), s.whole(ctx))
}

// waits checks that nobody answers for a shard for a while, and that it says which copies
// it waits for.
func (s *Stage) waits(ctx context.Context, c *sdk.Client, shard sdk.Shard) (*sdk.ShardDescription, error) {
	trying, cancel := context.WithTimeout(ctx, 4*s.beat)
	defer cancel()
	if tail, err := c.CheckTail(trying, shard); err == nil {
		return nil, fmt.Errorf("%s has lost copies that it needs, and says that it ends at %d", shard, tail.Next)
	}
	asking, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	for {
		d, err := c.DescribeShard(asking, shard)
		if err == nil && len(d.GetCopy().GetWaiting()) > 0 {
			return d, nil
		}
		if late := cluster.Sleep(asking, 100*time.Millisecond); late != nil {
			return nil, fmt.Errorf("%s does not say what it waits for: %w", shard, errors.Join(late, err))
		}
	}
}

// twoKilled kills two brokers of three at once. That takes nothing from their disks, so
// that they come back as what they were.
func (s *Stage) twoKilled(ctx context.Context) error {
	for spared := range s.Brokers {
		for i, b := range s.Brokers {
			if i != spared {
				b.Kill()
			}
		}
		err := s.moment(ctx)
		for i, b := range s.Brokers {
			if i != spared {
				b.Start()
			}
		}
		if err = errors.Join(err, s.Serving(ctx), s.rest(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// leaderForgets: a leader loses with the power what it and one other had acknowledged, and
// is back before anybody missed it. It must not lead on what is left to it.
func (s *Stage) leaderForgets(ctx context.Context) error {
	for range 2 {
		a, others, err := s.cast(ctx)
		if err != nil {
			return err
		}
		if err := s.behind(ctx, others[1]); err != nil {
			return err
		}
		s.Brokers[a].Kill()
		err = s.Brokers[a].Cut(disk.Nothing, 0)
		s.Brokers[a].Start()
		s.Network.Heal()
		// It is a stranger now, until the others have filled it again.
		if err = errors.Join(err, s.Serving(ctx), s.whole(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// whole waits until every broker's copy of the load's shards counts: who came back as a
// stranger is a member again.
func (s *Stage) whole(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.Patience)
	defer cancel()
	shards := []sdk.Shard{s.strictShard()}
	for n := range uint32(bulkShards) {
		shards = append(shards, sdk.Shard{Stream: s.load.bulk, Number: n})
	}
	for i, b := range s.Brokers {
		c, err := sdk.Dial(b.Options.Address)
		if err != nil {
			return err
		}
		for _, shard := range shards {
			for why := uncounted(ctx, c, shard); why != nil; why = uncounted(ctx, c, shard) {
				if err := cluster.Sleep(ctx, 100*time.Millisecond); err != nil {
					return errors.Join(fmt.Errorf("%s is still no member of %s: %w", cluster.Name(i), shard, why), c.Close())
				}
			}
		}
		if err := c.Close(); err != nil {
			return err
		}
	}
	return nil
}

// uncounted is nil if the broker that is asked holds a member's copy, and else what it says.
func uncounted(ctx context.Context, c *sdk.Client, shard sdk.Shard) error {
	// The call has its own deadline. If the caller's ended it, a shard that never became whole
	// would be reported as a call that hangs.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	d, err := c.DescribeShard(ctx, shard)
	own := d.GetCopy()
	if err != nil || own != nil && !own.GetStranger() && slices.ContainsFunc(d.GetMembers(), func(m *varvev1.ShardMember) bool {
		return m.GetStorage() == own.GetMember().GetStorage()
	}) {
		return err
	}
	return fmt.Errorf("it says %v", d)
}
