package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cluster/membership"
	"github.com/varve-io/varve/services/internal/replica"
)

// Move changes the members of a shard that this broker leads: one more, one less, or one
// in another's place. It returns once the catalog has it.
func (b *Broker) Move(ctx context.Context, id meta.ShardID, members []meta.Member) error {
	s, err := b.shard(ctx, id)
	if err != nil {
		return err
	}
	if err := s.lead(ctx); err != nil {
		return err
	}
	if err := s.archive.CheckFollowable(); err != nil {
		return err
	}
	_, _, err = s.command(ctx, &replica.Propose{Kind: replica.ProposeMembers, Members: members}, 0)
	return err
}

// Hold changes which brokers hold a shard that this one leads. A member that runs under
// another storage id than the row's is one in its own place.
func (b *Broker) Hold(ctx context.Context, id meta.ShardID, brokers []meta.BrokerID) ([]meta.Member, error) {
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil {
		return nil, err
	}
	if err := b.checkShrink(row, len(brokers)); err != nil { // Refuse before any step of the move is made.
		return nil, err
	}
	var members []meta.Member
	for _, name := range brokers {
		m, held := row.Member(name)
		if r, runs := b.registry.Find(name); runs {
			m = meta.Member{Broker: name, Storage: r.Storage}
		} else if !held {
			return nil, meta.Invalidf("broker %s is not registered: `varve cluster brokers` lists the registered brokers", name)
		}
		members = append(members, m)
	}
	// The core changes one member at a time, and several may run under new storage ids.
	for i, old := range row.Members {
		j := slices.IndexFunc(members, func(m meta.Member) bool { return m.Broker == old.Broker })
		if j < 0 || members[j] == old {
			continue
		}
		row.Members = slices.Clone(row.Members)
		row.Members[i] = members[j]
		if err := b.Move(ctx, id, row.Members); err != nil {
			return nil, err
		}
	}
	if sameMembers(row.Members, members) {
		return members, nil
	}
	if !slices.Contains(members, b.self) {
		return nil, b.placer.replaced(ctx, id, members)
	}
	return members, b.Move(ctx, id, members)
}

// replaced returns a [meta.NotLeader] that names the broker that can finish a move to members
// without this one. A leader cannot remove itself, so it first adds the new member and hands over.
func (p *placer) replaced(ctx context.Context, id meta.ShardID, members []meta.Member) error {
	b := p.b
	if _, err := b.Lead(ctx, id); err != nil { // An idle shard may need an election, which changes the row.
		return err
	}
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil {
		return err
	}
	if row.Leader != b.self { // After a handover, the replica serves until it learns of the new epoch.
		return b.named(&meta.NotLeader{Leader: row.Leader.Broker})
	}
	if with := append(slices.Clone(members), b.self); !sameMembers(row.Members, with) {
		if err := b.Move(ctx, row.ID, with); err != nil {
			return err
		}
	}
	to, err := p.pass(ctx, row.ID)
	if err == nil && to == "" {
		err = meta.Errorf(meta.ErrUnavailable, "shard %s: no other member can lead it now, and %s must lead until one can", row.ID, b.self.Broker)
	}
	return cmp.Or(err, b.named(&meta.NotLeader{Leader: to}))
}

// lacks reports whether the shard is led here and should have more members than it has:
// it was formed, or abandoned, when fewer brokers ran.
func (s *shard) lacks() bool {
	if !s.serving.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return int(s.row.Members) < min(s.b.ConfiguredReplicas(), len(s.b.registry.All()))
}

// widenAgain is the time after which a shard that could not be given a member is tried again.
const widenAgain = 10 * time.Second

// run gives the shards that are led here the members that they lack, and checks whether the replicas that
// no row names may be removed.
func (p *placer) run(ctx context.Context) error {
	var again time.Duration
	widen := job.Periodic{
		Name: job.Replicas, Delay: job.UntilWoken, Wake: p.wake, Next: func() time.Duration { return again }, Patience: time.Hour,
		Pass: func(ctx context.Context) error {
			again = 0
			err := p.widen(ctx)
			if err != nil {
				again = widenAgain
			}
			return err
		},
	}
	leave := job.Periodic{Name: job.Replicas, Delay: askEvery, Every: askEvery, Pass: func(ctx context.Context) error {
		p.askAgain(ctx)
		return nil
	}}
	return job.RunAll(ctx, widen.Run, leave.Run)
}

// widen adds members to one shard after the other, and returns the last failure.
func (p *placer) widen(ctx context.Context) (failure error) {
	for _, s := range p.b.shards.unsorted() {
		for s.lacks() && ctx.Err() == nil {
			if err := s.addMember(ctx); err != nil {
				failure = fmt.Errorf("shard %s has too few replicas: %w", s.id, err)
				break
			}
		}
	}
	return failure
}

func (s *shard) addMember(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	row, err := s.b.opts.Catalog.Shard(ctx, s.id)
	if err != nil {
		return err
	}
	for _, m := range s.b.opts.Cluster.Place(s.id, s.b.registry.All(), catalog.MaxMembers) {
		if _, ok := row.Member(m.Broker); !ok {
			return s.b.Move(ctx, s.id, append(slices.Clone(row.Members), m))
		}
	}
	return meta.Errorf(meta.ErrUnavailable, "there is no other broker")
}

// transact carries out what the core wants of the shard's row, and tells it the outcome.
// s.mu is held.
func (s *shard) transact(t replica.Transaction) {
	s.b.opts.Group.Go("members", func(ctx context.Context) error {
		in, row := s.changeMembers(ctx, t)
		if in == nil {
			if err := s.tellRow(ctx, row); err == nil {
				return nil // that says it all
			}
			in = replica.Outcome{ID: t.ID, Result: replica.Lost}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.gone != nil {
			return nil
		}
		if o, told := in.(replica.Outcome); told && o.Result == replica.Landed {
			s.row = placed(row)
			s.heedMembers(row.Members)
			s.b.opts.Logger.Info("changed the members of a shard", "shard", s.id.String(), "members", row.Members)
		}
		s.step(in)
		return nil
	})
}

// changeMembers returns what the core is to be told; nil: the row, which is a later one than
// it knows.
func (s *shard) changeMembers(ctx context.Context, t replica.Transaction) (replica.Input, catalog.ShardRow) {
	row, err := s.b.opts.Catalog.Shard(ctx, s.id)
	if err == nil && uint64(row.Revision) != t.Revision {
		return nil, row
	}
	next := row
	if err == nil {
		err = s.b.checkShrink(row, len(t.Members))
	}
	if err == nil {
		next, err = s.b.opts.Catalog.Shards().ChangeMembers(ctx, row, s.b.self, s.b.boot, t.Members, t.Committed)
	}
	for errors.Is(err, meta.ErrUnknown) {
		outcome, now, settling := s.b.opts.Catalog.Shards().Settle(ctx, row, next)
		if settling == nil {
			return settled(t, row, now, outcome), now
		}
		if ctx.Err() != nil {
			return replica.Outcome{ID: t.ID}, row // it stays unsettled
		}
		job.Sleep(ctx, membership.RenewInterval)
	}
	if err != nil {
		return replica.Outcome{ID: t.ID, Result: replica.Lost, Err: err}, row
	}
	return replica.Outcome{ID: t.ID, Result: replica.Landed, Revision: uint64(next.Revision)}, next
}

// settled is what the core is told of a transaction over a row that was read, once it is
// settled and the row is as it is now.
func settled(t replica.Transaction, read, now catalog.ShardRow, outcome catalog.Outcome) replica.Input {
	o := replica.Outcome{ID: t.ID, Result: replica.Landed, Revision: uint64(now.Revision)}
	switch {
	case outcome == catalog.Landed, sameMembers(now.Members, t.Members):
	case now.Epoch != read.Epoch:
		// It may have landed before the next leader changed the members again. To say that
		// it was lost would let this one commit with a majority that nobody fenced.
		return replica.Resign{Reason: &meta.NotLeader{Leader: now.Leader.Broker}}
	default:
		o.Result, o.Err = replica.Lost, meta.Errorf(meta.ErrConflict, "the change of members was %s", outcome)
	}
	if now.Epoch != read.Epoch {
		o.Revision = 0 // with it this leader could change the members under the next one, when that is the same process
	}
	return o
}
