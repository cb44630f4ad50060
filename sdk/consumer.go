package sdk

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// The errors of consumer groups.
var (
	// ErrUnknownMember says that a member has left its group or has expired.
	ErrUnknownMember = errors.New("unknown member of a consumer group")
	// ErrNotAssigned says that a commit was refused because the member no longer owns the shard.
	// The new owner processes the record again.
	ErrNotAssigned = errors.New("the shard is not assigned to this member")
	// ErrGroupInUse says that a group cannot be reset or deleted because it has members, or
	// cannot have members because it is a queue.
	ErrGroupInUse = errors.New("the group is in use")
)

// GroupOptions configure a [Group]. The zero value is good for most uses.
//
// The hooks run between two records, in the goroutine that ranges over [Group.Records].
type GroupOptions struct {
	// MoreStreams are further streams to read, in the same namespace.
	MoreStreams []string
	// Start says where to begin in a shard in which the group has no position: [FromStart], which
	// is the default, [FromTail], [FromLast] or [FromTime].
	Start ReadOption
	// SkipTrimmed lets the member continue after records that a trim or the retention deleted before the group read
	// them. OnError is told of those. Otherwise [Group.Records] yields an [ErrOffsetOutOfRange], and the shard waits.
	SkipTrimmed bool
	// ManualCommit turns automatic commits off. Call [Group.Commit] instead. Once you have committed all records of a
	// shard, the member still moves the position past the aborted or purged records that follow them.
	ManualCommit bool
	// CommitInterval is the time between two automatic commits. The default is 1 s.
	CommitInterval time.Duration
	// SessionTimeout is how long the group waits for a member that has crashed or is cut off,
	// before it gives the member's shards to others. The default is 15 s. Heartbeats are sent in
	// the background, so a record may take longer than this.
	SessionTimeout time.Duration
	// ReleaseTimeout is how long the group waits for this member to finish its current record
	// when a shard has to move. After that the member is removed. The default is 5 min.
	ReleaseTimeout time.Duration
	// Client describes the member in [Client.DescribeGroup]. The default is host name and process id.
	Client string
	// WaitForStream makes the member wait until all its streams exist, instead of failing. OnError is told of that.
	WaitForStream bool

	// OnAssigned is called before the first record of shards that the member has been given.
	OnAssigned func(ctx context.Context, shards []Shard)
	// OnRevoked is called after the last record of shards that the member gives up, also when the
	// loop ends. The member still owns them, so the hook may commit.
	OnRevoked func(ctx context.Context, shards []Shard)
	// OnLost is called for shards that the member no longer owns, because it has expired or their
	// stream was deleted. Commits for them fail. If OnLost is nil, OnRevoked is called instead.
	OnLost func(ctx context.Context, shards []Shard)
	// OnError is told of problems that the member recovers from: a failed automatic commit, a shard
	// that it cannot open yet, its own expiry ([ErrUnknownMember]), and the records that
	// SkipTrimmed has passed ([ErrOffsetOutOfRange]). Unlike the other hooks it may run in any
	// goroutine, and it must not block.
	OnError func(error)
}

// Group is one member of a consumer group. The members share the shards of their streams: each
// shard has one owner at a time, and its records arrive in order and at least once. After a stream has
// gained shards, the group finishes the older records of a key before it gets the newer ones.
type Group struct {
	client  *Client
	name    string // With the namespace, like the streams.
	streams []string
	options GroupOptions
	running atomic.Bool
}

// GroupRecord is a record that was read through a [Group].
type GroupRecord struct {
	Record
	Stream string // "namespace/name".

	owner *ownedShard
}

// Group returns a member of the named consumer group, which belongs to the stream's namespace.
// The member joins when [Group.Records] is ranged over. At most one GroupOptions is used.
func (c *Client) Group(stream, name string, options ...GroupOptions) *Group {
	g := &Group{client: c, name: groupName(stream, name), streams: []string{fullName(stream)}}
	if len(options) > 0 {
		g.options = options[0]
	}
	o := &g.options
	for _, more := range o.MoreStreams {
		if !slices.Contains(g.streams, fullName(more)) {
			g.streams = append(g.streams, fullName(more))
		}
	}
	if o.CommitInterval <= 0 {
		o.CommitInterval = time.Second
	}
	if o.Client == "" {
		o.Client = processName()
	}
	if o.OnLost == nil {
		o.OnLost = o.OnRevoked
	}
	if o.OnError == nil {
		o.OnError = func(error) {}
	}
	return g
}

// groupName puts a group's name into the namespace of a stream, unless it has a namespace.
func groupName(stream, name string) string {
	namespace, _, ok := strings.Cut(fullName(stream), "/")
	if !ok || strings.Contains(name, "/") {
		return name
	}
	return namespace + "/" + name
}

// Records joins the group and yields the records of the shards that this member is given. It
// waits for new records until ctx ends or the loop is left, and then commits and leaves the group.
// When other members join or leave, the shards that do not move are not interrupted.
//
// With automatic commits, a record counts as processed when the loop's body has finished it and
// asks for the next one. The record at which the loop is left by break, return or a panic does not
// count, and is delivered again. To stop after a record, cancel ctx or commit the record.
//
// Failures of brokers and of the network are retried. If the member's session may have ended, it
// yields nothing until the group has confirmed it, or joins again. An error about one stream or
// shard, such as [ErrStreamDeleted] or [ErrOffsetOutOfRange], does not end the iteration while there is
// something else to read, so a caller may log it and continue. Any other error is the last value.
func (g *Group) Records(ctx context.Context) iter.Seq2[GroupRecord, error] {
	return func(yield func(GroupRecord, error) bool) {
		if !g.running.CompareAndSwap(false, true) {
			yield(GroupRecord{}, invalidf(g.op(), "Records is already running: call Client.Group once for each member"))
			return
		}
		defer g.running.Store(false)
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer context.AfterFunc(g.client.ctx, func() { cancel(ErrClosed) })()
		if err := g.consume(ctx, yield); !errors.Is(err, errStop) {
			yield(GroupRecord{}, err)
		}
	}
}

func (g *Group) op() string { return "read as group " + g.name }

// consume runs one member after another. It returns errStop if the caller has left the loop.
func (g *Group) consume(ctx context.Context, yield func(GroupRecord, error) bool) error {
	subscription := &subscription{streams: slices.Clone(g.streams)}
	for {
		m, err := g.joinOrWait(ctx, subscription)
		if err == nil {
			err = m.run(ctx, yield)
		}
		gone, _ := errors.AsType[*Error](err)
		switch {
		case errors.Is(err, errStop):
			return err
		case errors.Is(err, errExpired):
		case errors.Is(err, ErrStreamDeleted) && gone != nil && subscription.remove(gone.Detail.GetStreamDeleted().GetStream()) && len(subscription.streams) > 0:
			if !yield(GroupRecord{}, err) {
				return errStop
			}
		default:
			return err
		}
	}
}

// joinOrWait implements [GroupOptions.WaitForStream], which applies only to the first member.
func (g *Group) joinOrWait(ctx context.Context, s *subscription) (m *member, err error) {
	if !g.options.WaitForStream || len(s.incarnations) > 0 {
		return g.join(ctx, s)
	}
	err = awaitStream(ctx, g.options.OnError, func() (err error) {
		m, err = g.join(ctx, s)
		return err
	})
	return m, err
}

// subscription is the streams that a member reads. Once it has joined, it stays with their
// incarnations.
type subscription struct {
	streams      []string
	incarnations []uint64 // Empty before the first join.
}

// remove reports whether the subscription had the stream.
func (s *subscription) remove(stream string) bool {
	i := slices.Index(s.streams, stream)
	if i < 0 || len(s.incarnations) == 0 {
		return false
	}
	s.streams, s.incarnations = slices.Delete(s.streams, i, i+1), slices.Delete(s.incarnations, i, i+1)
	return true
}

// Commit stores that the group is done with the records, and with all before them in their shards.
// It may be called from any goroutine and from OnRevoked. It fails with [ErrNotAssigned] if the
// member has given up or lost the shard of a record since it was delivered.
func (g *Group) Commit(ctx context.Context, records ...GroupRecord) error {
	commits, err := g.commitsAfter(records)
	if err != nil {
		return err
	}
	return commitAll(ctx, commits, nil)
}

// commitsAfter returns the position after the last of the records in each shard.
func (g *Group) commitsAfter(records []GroupRecord) (commits []shardCommit, _ error) {
	for i := range records {
		r := &records[i]
		if r.owner == nil || r.owner.member.group != g {
			return nil, invalidf("commit for group "+g.name, "a record was not read through this Group")
		}
		commit := shardCommit{r.owner, r.Offset + 1, r.Lineage}
		if at := slices.IndexFunc(commits, func(c shardCommit) bool { return c.shard == r.owner }); at < 0 {
			commits = append(commits, commit)
		} else if commit.offset > commits[at].offset {
			commits[at] = commit
		}
	}
	return commits, nil
}
