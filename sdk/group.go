package sdk

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// GroupPosition is how far a group has read one shard. It is kept beside the records
// for as long as the stream lives, and holds none of them back.
type GroupPosition struct {
	Group       string
	Next        Position  // of the next record that the group wants; it may be below Start
	Committed   time.Time // when that was said
	Start, Tail uint64    // the first offset that can be read, and the shard's next one
	Trimmed     uint64    // records that the group had not read when Start moved past them
	Queue       bool      // the group is a queue
	Backlog     uint64    // the unfinished records of a queue
	BeyondTail  bool      // a Kafka client committed beyond Tail, so Next moves with Tail until the next commit
	Hidden      uint64    // so many offsets before Tail hold only records of open or aborted transactions
}

// Behind is how many records the group has yet to read.
func (p GroupPosition) Behind() uint64 {
	if p.Queue {
		return p.Backlog
	}
	offsets := p.Tail - max(p.Next.Offset, p.Start)
	return offsets - min(offsets, p.Hidden)
}

// CommitOptions are what a commit depends on.
type CommitOptions struct {
	// Expected, unless nil, must be the offset at which the group is, 0 for one without a
	// position: so two that read for the same group notice one another, by
	// [ErrConditionFailed].
	Expected *uint64
	// Rewind takes the group back, too. Without it, a position before the group's changes
	// nothing. A queue keeps its cancellations, and fails with [ErrUnconfirmed] if it may have forgotten some.
	Rewind bool
}

// CommitPosition says that a group is done with all records of a shard before next, and
// returns where the group is then. To commit a record that was read, pass
// [Record.NextPosition].
//
// Where next names incarnation and lineage, as that of a record does, the commit is
// refused in any other. At most one CommitOptions is looked at.
func (c *Client) CommitPosition(ctx context.Context, stream, group string, next Position, options ...CommitOptions) (GroupPosition, error) {
	var o CommitOptions
	if len(options) > 0 {
		o = options[0]
	}
	safe := always
	if next.Incarnation == 0 || o.Rewind {
		safe = certain // the name may belong to another stream by then, the group may have moved on
	}
	list, err := c.commit(ctx, stream, group, safe, o.Rewind, &varvev1.PositionCommit{
		Shard: next.Shard, Position: &varvev1.PositionCommit_Offset{Offset: next.Offset}, Expected: o.Expected, Lineage: optional(next.Lineage),
	}, next.Incarnation)
	if err != nil || len(list) == 0 { // none: somebody has deleted the group since
		return GroupPosition{Group: group}, err
	}
	return list[0], nil
}

// ForgetPosition removes a group's position in a shard; without one it changes nothing.
func (c *Client) ForgetPosition(ctx context.Context, s Shard, group string) error {
	_, err := c.commit(ctx, s.Stream, group, certain, false, &varvev1.PositionCommit{
		Shard: s.Number, Position: &varvev1.PositionCommit_Forget{Forget: true},
	}, s.Incarnation)
	return err
}

func (c *Client) commit(ctx context.Context, stream, group string, safe safety, rewind bool, p *varvev1.PositionCommit, incarnation uint64) ([]GroupPosition, error) {
	r, err := call(ctx, c, fmt.Sprintf("commit the position of group %s in %s shard %d", group, stream, p.GetShard()), safe,
		&varvev1.CommitPositionsRequest{Stream: fullName(stream), Incarnation: optional(incarnation), Group: group, Rewind: rewind, Commits: []*varvev1.PositionCommit{p},
			Confirm: isConfirmed(ctx)},
		func(e *endpoint, ctx context.Context, r *varvev1.CommitPositionsRequest) (*varvev1.CommitPositionsResponse, error) {
			return e.groups.CommitPositions(ctx, r)
		})
	return groupPositions(r.GetPositions()), err
}

// Positions tells how far groups have read a shard: all, or the one that is named. The
// answer is linearizable: it shows every commit that was acknowledged before the call.
func (c *Client) Positions(ctx context.Context, s Shard, group string) ([]GroupPosition, error) {
	request := &varvev1.ListPositionsRequest{Stream: fullName(s.Stream), Incarnation: optional(s.Incarnation), Shard: s.Number}
	if group != "" {
		request.Group = &group
	}
	r, err := call(ctx, c, "list the groups of "+s.String(), readOnly, request,
		func(e *endpoint, ctx context.Context, r *varvev1.ListPositionsRequest) (*varvev1.ListPositionsResponse, error) {
			return e.groups.ListPositions(ctx, r)
		})
	return groupPositions(r.GetPositions()), err
}

// CommittedPositions returns a group's position in each shard of a stream where it has one.
// Pass the result to [FromPositions] to continue where the group stopped.
func (c *Client) CommittedPositions(ctx context.Context, stream, group string) ([]Position, error) {
	if group == "" {
		return nil, invalidf("get the positions of a group in "+stream, "the group name is empty")
	}
	s, err := c.GetStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	var all []Position
	const atOnce = 64 // The call for a hibernating shard waits for the bucket.
	for first, shards := uint32(0), max(1, s.GetShards()); first < shards; first += atOnce {
		var found [atOnce][]GroupPosition
		var errs [atOnce]error
		var calls sync.WaitGroup
		for i := range min(atOnce, shards-first) {
			calls.Go(func() {
				found[i], errs[i] = c.Positions(ctx, Shard{Stream: fullName(stream), Number: first + i, Incarnation: s.GetIncarnation()}, group)
			})
		}
		calls.Wait()
		if err := cmp.Or(errs[:]...); err != nil {
			return nil, err
		}
		for _, p := range slices.Concat(found[:]...) {
			all = append(all, p.Next)
		}
	}
	return all, nil
}

func groupPositions(list []*varvev1.GroupPosition) []GroupPosition {
	out := make([]GroupPosition, len(list))
	for i, p := range list {
		out[i] = GroupPosition{
			Group: p.GetGroup(), Committed: p.GetCommitTime().AsTime(), Start: p.GetStartOffset(), Tail: p.GetTail(), Trimmed: p.GetTrimmed(),
			Queue: p.QueueBacklog != nil, Backlog: p.GetQueueBacklog(), BeyondTail: p.GetBeyondTail(), Hidden: p.GetHiddenAtTail(),
			Next: Position{Shard: p.GetShard(), Offset: p.GetOffset(), Incarnation: p.GetIncarnation(), Lineage: p.GetLineage()},
		}
	}
	return out
}
