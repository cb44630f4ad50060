package groupapi

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Groups holds the operations on the positions of consumer groups.
type Groups struct{ *state }

// CommitRequest stores a group's positions in some shards of a stream.
type CommitRequest struct {
	Stream  api.StreamRef
	Group   string
	Rewind  bool // Allow a position to move backwards. Otherwise such a commit changes nothing.
	Commits []Commit
	Confirm bool // Reset a queue even if that may run cancelled jobs.
}

// Commit changes a group's position in one shard. It sets either Offset or Forget.
type Commit struct {
	Shard    uint32
	Offset   *meta.Offset // The next offset that the group will read.
	Forget   bool         // Remove the position.
	Expected *meta.Offset // If set, the commit fails unless this is the current position.
	Lineage  meta.Lineage // The lineage that Offset belongs to; 0 for any.
}

// Position is how far a group has read a shard.
type Position struct {
	Group       string
	Incarnation meta.Incarnation
	Lineage     meta.Lineage
	Shard       uint32
	Offset      meta.Offset
	CommitTime  meta.Micros
	Start, Tail meta.Offset
	Hidden      meta.Offset // So many offsets before Tail hold only open or aborted records.
	Trimmed     uint64      // The number of records that were trimmed before the group read them.
	Backlog     *uint64     // The unfinished records of a queue. It is nil for a consumer group.
	BeyondTail  bool        // The committed offset is beyond the tail, so Offset moves with the tail.
}

// CommitPositions validates all commits and then applies them one by one, each on its shard's
// leader. If one fails, the earlier ones stay applied. A reset or a removal waits for the bucket.
func (s Groups) CommitPositions(ctx context.Context, by api.Caller, r CommitRequest) ([]Position, error) {
	// The broker that forwards the commits of a request saves all of them at once.
	return s.commitPositions(ctx, by, r, !by.NoForwarding)
}

func (s Groups) commitPositions(ctx context.Context, by api.Caller, r CommitRequest, save bool) (out []Position, err error) {
	defer s.core.Complete(ctx, &err)
	t, err := s.core.FindStream(ctx, by, access.Consume, r.Stream)
	if err != nil {
		return nil, err
	}
	if err := s.core.AuthorizeGroupOn(ctx, by, t.Name, r.Group); err != nil {
		return nil, err
	}
	var highest uint32
	for _, c := range r.Commits {
		highest = max(highest, c.Shard)
	}
	if err := s.core.Cover(ctx, &t, highest); err != nil {
		return nil, err
	}
	if err := r.validate(&t); err != nil {
		return nil, err
	}
	r.noteReset(ctx, t.Name)
	if r.Rewind || slices.ContainsFunc(r.Commits, func(c Commit) bool { return c.Forget }) {
		if err := s.core.AuthorizeGroupOwner(ctx, by, t.Name, r.Group); err != nil {
			return nil, err
		}
	}
	if len(r.Commits) > 1 {
		defer s.wakeForCommits(ctx, t.StreamRow, r)()
	}
	var reset []meta.ShardID
	for i, c := range r.Commits {
		positions, err := s.commit(ctx, by, &t, &r, c)
		positions, err = api.OrForward(s.core, by, positions, err, func(leader Forwarder) ([]Position, error) {
			one := r
			one.Commits = r.Commits[i : i+1]
			return leader.CommitPositions(ctx, one)
		})
		if err != nil && i > 0 {
			err = api.OutcomeUnknown(err)
		}
		if err != nil {
			return nil, err
		}
		out = append(out, positions...)
		if save && (r.Rewind || c.Forget) {
			reset = append(reset, t.Shard(c.Shard))
		}
	}
	if len(reset) > 0 {
		s.core.SaveOccasional(ctx, reset...)
	}
	return out, nil
}

// slowCommits is after how long a request is taken to wait for the bucket. Commits to awake shards end sooner.
const slowCommits = 30 * time.Millisecond

// moves reports whether a commit changes a group's stored position, of which there is at most one.
func (r *CommitRequest) moves(c Commit, stored broker.Positions) bool {
	if exists := len(stored.Groups) > 0; c.Forget || !exists {
		return c.Forget == exists
	}
	return *c.Offset > stored.Groups[0].Offset || r.Rewind && *c.Offset < stored.Groups[0].Offset
}

// wakeForCommits wakes the shards in which a request moves a group, concurrently and until stop is called.
// The commits, which are applied in order, then do not wait for the bucket once for each shard.
func (s Groups) wakeForCommits(ctx context.Context, stream catalog.StreamRow, r CommitRequest) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var waking api.Workers
	waking.Go(func() error {
		select {
		case <-time.After(slowCommits):
		case <-ctx.Done():
			return nil
		}
		_, err := api.InParallel(len(r.Commits), func(i int) (meta.Lineage, error) {
			id := stream.Shard(r.Commits[i].Shard)
			stored, err := s.broker.Positions(ctx, id, r.Group)
			if err != nil || !r.moves(r.Commits[i], stored) {
				return 0, err
			}
			return s.broker.Lead(ctx, id)
		})
		return err
	})
	return func() {
		cancel()
		_ = waking.Wait() // The commits report the failures.
	}
}

// noteReset puts a valid request into the audit log if it may set positions back or remove them.
func (r *CommitRequest) noteReset(ctx context.Context, stream meta.StreamName) {
	var changes []string
	for _, c := range r.Commits {
		if c.Forget {
			changes = append(changes, fmt.Sprintf("%d:none", c.Shard))
		} else if r.Rewind {
			changes = append(changes, fmt.Sprintf("%d:%d", c.Shard, *c.Offset))
		}
	}
	if len(changes) > 0 {
		access.Changes(ctx, stream.String())
		access.Note(ctx, "group", r.Group)
		access.Note(ctx, "positions", changes)
	}
}

func (r *CommitRequest) validate(t *api.Target) error {
	if n := len(r.Commits); n == 0 || n > int(t.Shards) {
		return meta.Invalidf("%d positions to commit: stream %s takes 1 to %d, one for each shard", n, t.Name, t.Shards)
	}
	for _, c := range r.Commits {
		if _, err := t.CheckShard(c.Shard); err != nil {
			return err
		}
		if err := meta.ValidateGroup(r.Group); err != nil {
			return err
		}
		if (c.Offset != nil) == c.Forget {
			return meta.Invalidf("the commit for shard %d must set either an offset or forget", c.Shard)
		}
		if c.Offset != nil {
			if err := api.ValidateOffset(*c.Offset); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s Groups) commit(ctx context.Context, by api.Caller, t *api.Target, r *CommitRequest, c Commit) ([]Position, error) {
	id := t.Shard(c.Shard)
	commit := broker.Commit{Group: r.Group, Rewind: r.Rewind, Forget: c.Forget, Expected: c.Expected, Lineage: c.Lineage}
	if c.Offset != nil {
		commit.Offset = *c.Offset
		if err := s.queues.ExtendQueue(ctx, id, r.Group); err != nil {
			return nil, s.core.ExplainCommand(t, err)
		}
	}
	if r.Rewind || c.Forget {
		if err := s.queues.AuthorizeReset(ctx, by, id, r.Group, c.Forget); err != nil {
			return nil, s.core.ExplainCommand(t, err)
		}
	}
	if r.Rewind && !c.Forget && !r.Confirm {
		if err := s.queues.CheckReset(ctx, id, t.Shards, r.Group, commit.Offset); err != nil {
			return nil, s.core.ExplainCommand(t, err)
		}
	}
	if err := s.admitOutsideCommit(ctx, by, id, &commit); err != nil {
		return nil, s.core.ExplainCommand(t, err)
	}
	stored, err := s.broker.Commit(ctx, id, commit)
	if err != nil && c.Lineage != 0 && stored.Lineage != 0 && stored.Lineage != c.Lineage {
		err = s.core.WithCut(ctx, id, &api.Rewound{Asked: c.Lineage, Current: stored.Lineage})
	}
	if err != nil {
		return nil, s.core.ExplainCommand(t, err)
	}
	return positionsOf(id, stored), nil
}

// PositionsRequest asks for the positions of groups in one shard.
type PositionsRequest struct {
	api.ShardRef
	Group *string // Nil selects all groups that the caller may use.
}

// ListPositions returns the positions, ordered by group.
func (s Groups) ListPositions(ctx context.Context, by api.Caller, r PositionsRequest) (out []Position, err error) {
	defer s.core.Complete(ctx, &err)
	out, err = s.listPositions(ctx, by, r)
	if s.core.ForgetDeleted(r.Stream, err) {
		out, err = s.listPositions(ctx, by, r)
	}
	return api.OrForward(s.core, by, out, err, func(leader Forwarder) ([]Position, error) { return leader.ListPositions(ctx, r) })
}

func (s Groups) listPositions(ctx context.Context, by api.Caller, r PositionsRequest) ([]Position, error) {
	t, id, err := s.core.FindShard(ctx, by, access.Consume, r.ShardRef)
	if err != nil {
		return nil, err
	}
	var group string
	if r.Group != nil {
		group = *r.Group
		if err := meta.ValidateGroup(group); err != nil {
			return nil, err
		}
		if err := s.core.AuthorizeGroupOn(ctx, by, t.Name, group); err != nil {
			return nil, err
		}
	}
	usable, err := s.core.GroupFilterOn(ctx, by, t.Name)
	if err != nil {
		return nil, err
	}
	stored, err := s.broker.Positions(ctx, id, group)
	if err != nil {
		return nil, t.Explain(err)
	}
	if stored.Transactions.Pending(group) {
		return nil, fmt.Errorf("group %s: %w", group, participant.ErrPending)
	}
	positions := slices.DeleteFunc(positionsOf(id, stored), func(p Position) bool { return !usable(p.Group) })
	var counts api.Workers
	counts.SetLimit(api.MaxParallel)
	for _, p := range positions {
		if p.Backlog != nil {
			counts.Go(func() error {
				redriven, err := s.queues.RedrivenLag(ctx, id, p.Group)
				*p.Backlog += redriven
				return err
			})
		}
	}
	if err := counts.Wait(); err != nil && group != "" { // One queue must not hide the positions of all groups.
		return nil, err
	}
	return positions, nil
}

// QueuesOf returns the groups of a stream that are queues, which its first shard knows. It renews no TTL.
func (c Service) QueuesOf(ctx context.Context, stream meta.StreamName, incarnation meta.Incarnation) (queues []string, _ error) {
	first := api.ShardRef{Stream: api.StreamRef{Name: stream.String(), Incarnation: &incarnation}}
	positions, err := Groups(c).ListPositions(ctx, c.core.BrokerCaller().AsLookup(), PositionsRequest{ShardRef: first})
	for _, p := range positions {
		if p.Backlog != nil {
			queues = append(queues, p.Group)
		}
	}
	return queues, err
}

func positionsOf(id meta.ShardID, stored broker.Positions) []Position {
	out, ends := make([]Position, len(stored.Groups)), stored.With(stored.Transactions)
	for i, g := range stored.Groups {
		out[i] = Position{
			Group: g.Group, Incarnation: id.Incarnation, Lineage: stored.Lineage, Shard: id.Shard, Offset: g.Offset, CommitTime: g.Time,
			Start: stored.Start, Tail: stored.Tail, Trimmed: uint64(max(stored.Start, g.Offset) - g.Offset),
			BeyondTail: g.Committed() > g.Offset, Hidden: ends.Hidden,
		}
		if g.Queue != nil {
			out[i].Backlog = new(g.Unfinished(stored.Start, ends.Visible()))
		}
	}
	return out
}
