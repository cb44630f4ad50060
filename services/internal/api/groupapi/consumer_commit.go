package groupapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/security/access"
)

const (
	// progressTimeout is how long a description waits for one shard.
	progressTimeout = 5 * time.Second
	// maxRechecks is how often a commit gets a new stamp after [broker.ErrCheckAgain].
	maxRechecks = 3
)

// Progress is how far a group has read one shard.
type Progress struct {
	Stream      string // With its namespace.
	Incarnation meta.Incarnation
	Shard       uint32
	Lineage     meta.Lineage
	Offset      *meta.Offset // Nil if the group has no position.
	CommitTime  meta.Micros
	Start, Tail meta.Offset
	Unstable    meta.Offset // So many offsets before Tail cannot be read until a transaction ends.
	Lag         uint64
	Metadata    string
	LeaderEpoch uint32
	Queue       bool
	// Finished is set only in a description, if the shard's owner has reported that it is beyond Offset.
	Finished *meta.Offset
	// Unknown is set only in a description. It says why the shard could not be read.
	Unknown string
}

func progressOf(id meta.ShardID, stored broker.Positions) Progress {
	ends := stored.With(stored.Transactions)
	visible := ends.Visible()
	out := Progress{
		Stream: id.Stream.String(), Incarnation: id.Incarnation, Shard: id.Shard, Lineage: stored.Lineage,
		Start: stored.Start, Tail: stored.Tail, Unstable: ends.Unstable, Lag: uint64(visible - stored.Start),
	}
	if len(stored.Groups) > 0 {
		g := &stored.Groups[0]
		out.Offset = &g.Offset
		out.CommitTime = g.Time
		out.Metadata = g.ClientMetadata()
		out.LeaderEpoch = g.LeaderEpoch
		out.Lag = g.Unfinished(stored.Start, visible)
		out.Queue = g.Queue != nil
	}
	return out
}

// onlyResult returns the result of a forwarded request for one shard.
func onlyResult[T any](results []T, err error) (one T, _ error) {
	if err != nil {
		return one, err
	}
	if len(results) != 1 {
		return one, errors.New("another broker did not return exactly one result for one shard")
	}
	return results[0], nil
}

// findGroupStream authorizes a request on one stream of a group, and resolves that stream.
func (c *state) findGroupStream(ctx context.Context, by api.Caller, groupName string, ref api.StreamRef) (group.Name, api.Target, error) {
	name, streams, err := c.authorizeGroup(ctx, by, GroupRef{groupName, []string{ref.Name}})
	if err != nil {
		return name, api.Target{}, err
	}
	want, err := ref.Wanted()
	if err != nil {
		return name, api.Target{}, err
	}
	t, err := c.core.ResolveFresh(ctx, by, access.Describe, name.Stream(streams[0]), want)
	return name, t, err
}

// checkShards refuses a list with a shard that does not exist or that appears twice.
func checkShards(t *api.Target, shards []uint32) error {
	for i, shard := range shards {
		if _, err := t.CheckShard(shard); err != nil {
			return err
		}
		if slices.Contains(shards[:i], shard) {
			return meta.Invalidf("the request names shard %d of stream %s twice", shard, t.Name)
		}
	}
	return nil
}

// MemberCommitRequest stores a member's positions in shards of one stream.
type MemberCommitRequest struct {
	Group, Member string
	Stream        api.StreamRef
	Rewind        bool // Allow positions to move backwards. Otherwise such a commit changes nothing.
	Commits       []MemberCommit
	Transaction   *transactionapi.TransactionProducer // Unless it is nil, the positions take effect with its commit.
}

// MemberCommit is a member's position in one shard.
type MemberCommit struct {
	Shard      uint32
	Generation uint64 // Of the member's grant.
	// Offset is the next offset to read. If it is nil, the commit only shuts out earlier owners.
	Offset      *meta.Offset
	Lineage     meta.Lineage // The lineage that Offset belongs to; 0 for any.
	Metadata    string
	LeaderEpoch uint32
}

// Commit has the coordinator check and stamp all commits, and then stores each on its shard's
// leader. It returns the group's progress in each shard.
func (s Consumers) Commit(ctx context.Context, by api.Caller, r MemberCommitRequest) (out []Progress, err error) {
	defer s.core.Complete(ctx, &err)
	name, t, err := s.findGroupStream(ctx, by, r.Group, r.Stream)
	if err != nil {
		return nil, err
	}
	check := StampRequest{Group: r.Group, Member: r.Member, Stream: t.Name.String(), Incarnation: t.Incarnation}
	var shards []uint32
	for _, c := range r.Commits {
		if c.Offset != nil {
			err = cmp.Or(err, api.ValidateOffset(*c.Offset))
		}
		if len(c.Metadata) > entry.MaxMetadata {
			err = meta.Invalidf("the metadata for shard %d has %d bytes: the maximum is %d", c.Shard, len(c.Metadata), entry.MaxMetadata)
		}
		shards, check.Grants = append(shards, c.Shard), append(check.Grants, Grant{check.Stream, c.Shard, c.Generation})
	}
	if len(shards) == 0 {
		err = meta.Invalidf("the request has no commits")
	}
	if err == nil {
		err = s.core.Cover(ctx, &t, slices.Max(shards))
	}
	if err := cmp.Or(err, group.ValidateMemberID(r.Member), checkShards(&t, shards)); err != nil {
		return nil, err
	}
	checked := s.broker.BeginCheck()
	stamps, err := s.StampCommits(ctx, by.WithForwarding(), check)
	if err != nil {
		return nil, err
	}
	out, err = api.InParallel(len(r.Commits), func(i int) (Progress, error) {
		progress, err := s.commitStamped(ctx, by, &t, name, &r, r.Commits[i], stamps[i], checked)
		for n := 0; n < maxRechecks && errors.Is(err, broker.ErrCheckAgain); n++ {
			one, checked := check, s.broker.BeginCheck()
			one.Grants = check.Grants[i : i+1]
			stamp, refused := onlyResult(s.StampCommits(ctx, by.WithForwarding(), one))
			if refused != nil {
				return Progress{}, refused
			}
			progress, err = s.commitStamped(ctx, by, &t, name, &r, r.Commits[i], stamp, checked)
		}
		// The leader gets its own stamp, so that no request ever carries one.
		return api.OrForward(s.core, by, progress, err, func(leader Forwarder) (Progress, error) {
			one := r
			one.Stream, one.Commits = t.Ref(), r.Commits[i:i+1]
			return onlyResult(leader.CommitShards(ctx, one))
		})
	})
	if err != nil && len(r.Commits) > 1 {
		err = api.OutcomeUnknown(err)
	}
	return out, err
}

func (s Consumers) commitStamped(
	ctx context.Context, by api.Caller, t *api.Target, name group.Name, r *MemberCommitRequest, c MemberCommit, stamp Stamp, checked uint64,
) (Progress, error) {
	id := t.Shard(c.Shard)
	commit := broker.Commit{Group: name.Group, Stamp: stamp, Keep: true}
	if c.Offset != nil {
		commit = broker.Commit{
			Group: name.Group, Stamp: stamp, Offset: *c.Offset, Rewind: r.Rewind, Lineage: c.Lineage, Metadata: c.Metadata, LeaderEpoch: c.LeaderEpoch,
		}
	}
	commit.Checked = checked
	err := s.queues.ExtendQueue(ctx, id, name.Group)
	if err == nil && r.Transaction != nil { // The next owner's first commit either refuses this one or waits for it.
		commit.Begin, err = s.transactions.JoinAsLeader(ctx, by, id, transactionapi.JoinTransactionRequest{Producer: *r.Transaction}, false)
	}
	if err != nil {
		return Progress{}, s.core.ExplainCommand(t, err)
	}
	stored, err := s.broker.Commit(ctx, id, commit)
	if _, stale := errors.AsType[*replica.StaleStamp](err); stale {
		err = meta.Errorf(group.ErrNotAssigned, "shard %d of stream %s has a later owner in group %s: stop processing it", c.Shard, t.Name, name)
	} else if mode, wrong := errors.AsType[*replica.WrongMode](err); wrong {
		err = meta.Errorf(group.ErrInUse, "stream %s: %s", t.Name, mode.Error())
	} else if err != nil && commit.Lineage != 0 && stored.Lineage != 0 && stored.Lineage != commit.Lineage {
		err = s.core.WithCut(ctx, id, &api.Rewound{Asked: commit.Lineage, Current: stored.Lineage})
	}
	return progressOf(id, stored), s.core.ExplainCommand(t, err)
}

// StampRequest asks a group's coordinator to check commits to one stream.
type StampRequest struct {
	Group       string
	Member      string // Empty for a commit from outside the group.
	Stream      string
	Incarnation meta.Incarnation
	Grants      []Grant
}

// StampCommits returns a stamp for each grant that a member owns, or a single one for a commit
// from outside the group. It changes nothing.
func (s Consumers) StampCommits(ctx context.Context, by api.Caller, r StampRequest) (stamps []Stamp, err error) {
	by = by.Unthrottled() // The commit itself is charged.
	defer s.core.Complete(ctx, &err)
	name, streams, err := s.authorizeGroup(ctx, by, GroupRef{r.Group, []string{r.Stream}})
	if err != nil {
		return nil, err
	}
	commit, want := group.Commit{Group: name, Member: r.Member, Stream: streams[0], Incarnation: r.Incarnation}, 1
	if r.Member != "" {
		if err := group.ValidateMemberID(r.Member); err != nil {
			return nil, err
		}
		want = len(r.Grants)
	}
	for _, g := range r.Grants {
		commit.Grants = append(commit.Grants, group.Grant{Shard: g.Shard, Generation: g.Generation})
	}
	stamps, err = s.coordinator.Stamps(ctx, commit)
	stamps, err = api.OrForward(s.core, by, stamps, err, func(to Forwarder) ([]Stamp, error) { return to.StampCommits(ctx, r) })
	if err == nil && len(stamps) != want {
		err = errors.New("the group's coordinator did not return one stamp for each commit")
	}
	return stamps, err
}

// admitOutsideCommit refuses a commit without a member while members read the stream. Only a
// position that a member has stamped is worth a call to the coordinator, so a group that never
// had members does not depend on one. After members, such a commit is a reset, which only an owner may make.
func (c *state) admitOutsideCommit(ctx context.Context, by api.Caller, id meta.ShardID, commit *broker.Commit) error {
	stored, err := c.broker.Positions(ctx, id, commit.Group)
	if err != nil || len(stored.Groups) == 0 || stored.Groups[0].Stamp == (Stamp{}) {
		return err
	}
	if err := c.core.AuthorizeGroupOwner(ctx, by, id.Stream, commit.Group); err != nil {
		return err
	}
	stamps, err := Consumers{c}.StampCommits(ctx, by.WithForwarding(), StampRequest{
		Group: id.Stream.Namespace + "/" + commit.Group, Stream: id.Stream.String(), Incarnation: id.Incarnation,
	})
	if err == nil && !commit.Forget && commit.Offset != stored.Groups[0].Offset {
		commit.Stamp = stamps[0] // A delayed commit of a former member cannot undo a reset.
	}
	return err
}

// ProgressRequest asks how far a group has read a stream.
type ProgressRequest struct {
	Group  string
	Stream api.StreamRef
	Shards []uint32 // Empty selects all.
}

// Progress returns a group's positions and lag. It fails if a shard cannot be read, and wakes none.
func (s Consumers) Progress(ctx context.Context, by api.Caller, r ProgressRequest) (_ []Progress, err error) {
	defer s.core.Complete(ctx, &err)
	name, t, err := s.findGroupStream(ctx, by, r.Group, r.Stream)
	if err != nil {
		return nil, err
	}
	if len(r.Shards) > 0 {
		err = s.core.Cover(ctx, &t, slices.Max(r.Shards))
	}
	if err := cmp.Or(err, checkShards(&t, r.Shards)); err != nil {
		return nil, err
	}
	if len(r.Shards) == 0 {
		for shard := range t.Shards {
			r.Shards = append(r.Shards, shard)
		}
	}
	return api.InParallel(len(r.Shards), func(i int) (Progress, error) { return s.progress(ctx, by, name, &t, r.Shards[i]) })
}

func (s Consumers) progress(ctx context.Context, by api.Caller, name group.Name, t *api.Target, shard uint32) (Progress, error) {
	id := t.Shard(shard)
	stored, err := s.broker.Positions(ctx, id, name.Group)
	progress := progressOf(id, stored)
	isBehind := progress.Offset != nil && progress.Lag > 0
	if isBehind && t.Config.MayHaveGaps() {
		visible := stored.With(stored.Transactions).Visible()
		progress.Lag -= s.core.CompactedLag(ctx, id, &stored.Groups[0], stored.Start, visible)
	}
	if progress.Queue {
		redriven, err := s.queues.RedrivenLag(ctx, id, name.Group)
		if err != nil {
			return Progress{}, err
		}
		progress.Lag += redriven
	}
	return api.OrForward(s.core, by, progress, t.Explain(err), func(leader Forwarder) (Progress, error) {
		return onlyResult(leader.GetProgress(ctx, ProgressRequest{Group: name.String(), Stream: t.Ref(), Shards: []uint32{shard}}))
	})
}

// progressOfAll reads every shard of the streams, and marks those that fail as unknown.
func (s Consumers) progressOfAll(ctx context.Context, by api.Caller, name group.Name, targets []api.Target) []Progress {
	var owners []*api.Target
	var shards []uint32
	for i := range targets {
		for shard := range targets[i].Shards {
			owners, shards = append(owners, &targets[i]), append(shards, shard)
		}
	}
	out, _ := api.InParallel(len(shards), func(i int) (Progress, error) { // No call returns an error.
		ctx, cancel := context.WithTimeout(ctx, progressTimeout)
		defer cancel()
		t := owners[i]
		progress, err := s.progress(ctx, by.WithForwarding(), name, t, shards[i])
		if err != nil {
			progress = Progress{Stream: t.Name.String(), Incarnation: t.Incarnation, Shard: shards[i], Unknown: api.Classify(err).Message}
		}
		return progress, nil
	})
	return out
}
