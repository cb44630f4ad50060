package sdk

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const (
	// heartbeatsPerSession is how many heartbeats a member sends in one session timeout.
	heartbeatsPerSession = 10
	// leaveTimeout bounds each step of giving up shards: the last commit, and leaving the group.
	leaveTimeout = 10 * time.Second
)

// errExpired ends a member that the group no longer has. Another one joins in its place.
var errExpired = errors.New("the member has expired")

// member is one membership of a [Group], from joining to leaving.
//
// The goroutine that ranges over the records runs the hooks and decides when a shard starts and
// stops. Background goroutines send heartbeats, commit, read one shard each, and release shards.
// They tell it of changes through notify.
type member struct {
	group        *Group
	id           string
	joined       []string      // The streams with which the member joined.
	subscription *subscription // Those that remain.
	session      time.Duration

	ctx   context.Context // Of the background goroutines. It outlasts the caller's.
	stop  context.CancelFunc
	tasks sync.WaitGroup
	// releasing counts the commits of shards that are being released. Leaving waits for them.
	releasing sync.WaitGroup

	began     time.Time
	lease     atomic.Int64 // Until when the member certainly owns its shards, in ns since began.
	attention atomic.Bool  // Something has changed since the last call of reconcile.
	wake      chan struct{}
	batches   chan shardBatch
	ordered   chan struct{} // A shard has become ordered.

	mu         sync.Mutex
	assignment *varvev1.GroupMember  // The newest one.
	ended      error                 // Why heartbeats have stopped.
	shards     map[grant]*ownedShard // Changed only by the ranging goroutine.
}

// join adds a new member to the group.
func (g *Group) join(ctx context.Context, s *subscription) (*member, error) {
	m := &member{
		group: g, id: strings.ToLower(rand.Text()[:16]), joined: slices.Clone(s.streams), subscription: s, began: time.Now(),
		wake: make(chan struct{}, 1), batches: make(chan shardBatch), shards: map[grant]*ownedShard{},
		ordered: make(chan struct{}, 1),
	}
	var sent time.Duration
	r, err := call(ctx, g.client, "join group "+g.name, always, &varvev1.JoinGroupRequest{
		Group: g.name, Streams: s.streams, Incarnations: s.incarnations, Member: m.id, Client: g.options.Client,
		SessionTimeout: durationpb.New(g.options.SessionTimeout), ReleaseTimeout: durationpb.New(g.options.ReleaseTimeout),
	}, func(e *endpoint, ctx context.Context, r *varvev1.JoinGroupRequest) (*varvev1.JoinGroupResponse, error) {
		sent = time.Since(m.began)
		return e.consumers.JoinGroup(ctx, r)
	})
	if err != nil {
		if AppliedOf(err) == AppliedUnknown {
			m.leave(ctx, time.Second) // Otherwise the others would wait for its session to end.
		}
		return nil, err
	}
	m.assignment, m.session = r.GetMember(), r.GetMember().GetSessionTimeout().AsDuration()
	s.streams, s.incarnations = slices.Clone(m.assignment.GetStreams()), slices.Clone(m.assignment.GetIncarnations())
	m.lease.Store(int64(sent + m.session))
	m.ctx, m.stop = context.WithCancel(context.WithoutCancel(ctx))
	return m, nil
}

// leave removes the member from its group. If that fails, the member expires.
func (m *member) leave(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	_, _ = call(ctx, m.group.client, "leave group "+m.group.name, always, &varvev1.LeaveGroupRequest{Group: m.group.name, Streams: m.joined, Member: m.id},
		func(e *endpoint, ctx context.Context, r *varvev1.LeaveGroupRequest) (*varvev1.LeaveGroupResponse, error) {
			return e.consumers.LeaveGroup(ctx, r)
		})
}

// notify makes the ranging goroutine call reconcile before it yields another record.
func (m *member) notify() {
	m.attention.Store(true)
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// leased reports whether no other member can have been given this one's shards.
func (m *member) leased() bool { return int64(time.Since(m.began)) < m.lease.Load() }

// heartbeat sends one heartbeat, and returns when the try that succeeded was sent.
func (m *member) heartbeat(ctx context.Context, r *varvev1.HeartbeatRequest) (_ *varvev1.GroupMember, sent time.Duration, _ error) {
	r.Group, r.Streams, r.Member = m.group.name, m.joined, m.id
	out, err := call(ctx, m.group.client, "send a heartbeat to group "+m.group.name, always, r,
		func(e *endpoint, ctx context.Context, r *varvev1.HeartbeatRequest) (*varvev1.HeartbeatResponse, error) {
			r.Finished, _ = m.finished()
			sent = time.Since(m.began)
			return e.consumers.Heartbeat(ctx, r)
		})
	return out.GetMember(), sent, err
}

// keepAlive sends heartbeats until the member ends. Each waits at the coordinator for a change of
// the assignment, so that a shard moves without delay.
func (m *member) keepAlive(generation uint64) {
	leaseLeft := func() time.Duration { return time.Duration(m.lease.Load()) - time.Since(m.began) }
	lapse := time.AfterFunc(leaseLeft(), m.notify)
	defer lapse.Stop()
	for m.ctx.Err() == nil {
		// The bound keeps a broker that hangs, or a long backoff, from using up the session.
		ctx, cancel := context.WithTimeout(m.ctx, max(m.session/4, time.Second))
		assignment, sent, err := m.heartbeat(ctx, &varvev1.HeartbeatRequest{Generation: generation, Wait: durationpb.New(m.session / heartbeatsPerSession)})
		timedOut := ctx.Err() != nil
		cancel()
		if err != nil && (timedOut || errors.Is(err, context.DeadlineExceeded)) {
			continue
		}
		m.mu.Lock()
		if m.ended = err; err == nil {
			m.assignment, generation = assignment, assignment.GetGeneration()
			m.lease.Store(int64(sent + m.session))
			lapse.Reset(leaseLeft())
		}
		m.mu.Unlock()
		m.notify()
		if err != nil {
			return
		}
	}
}

// keepCommitting commits the processed records at intervals, until the member ends.
func (m *member) keepCommitting() {
	for sleep(m.ctx, m.group.options.CommitInterval) == nil {
		m.mu.Lock()
		var shards []*ownedShard
		for _, s := range m.shards {
			if s.state == delivering {
				shards = append(shards, s)
			}
		}
		m.mu.Unlock()
		// If a shard was released in the meantime, the next round commits the others.
		if err := m.commitProcessed(shards); err != nil && !errors.Is(err, ErrNotAssigned) && m.ctx.Err() == nil {
			m.group.options.OnError(err)
		}
	}
}

// commitProcessed commits the shards that have processed records since their last commit. With manual commits, it
// only commits gaps.
func (m *member) commitProcessed(shards []*ownedShard) error {
	var commits []shardCommit
	for _, s := range shards {
		if m.group.options.ManualCommit {
			if g := s.committableGap(); g != nil {
				commits = append(commits, shardCommit{s, g.end, g.lineage})
			}
		} else if offset := s.processed.Load(); offset > s.committed.Load() {
			commits = append(commits, shardCommit{s, offset, s.lineage.Load()})
		}
	}
	ctx, cancel := context.WithTimeout(m.ctx, leaveTimeout)
	defer cancel()
	return commitAll(ctx, commits, nil)
}

// release commits shards that have stopped, waits for delay, and gives them back to the group. It
// does that in the background, so that the other shards go on.
func (m *member) release(shards []*ownedShard, delay time.Duration) {
	if len(shards) == 0 {
		return
	}
	request := &varvev1.HeartbeatRequest{}
	for _, s := range shards {
		request.Released = append(request.Released, &varvev1.ShardGrant{Stream: s.stream, Shard: s.number, Generation: s.generation})
	}
	m.releasing.Add(1)
	m.tasks.Go(func() {
		if err := m.commitProcessed(shards); err != nil && m.ctx.Err() == nil {
			m.group.options.OnError(err)
		}
		m.releasing.Done()
		// The release is repeated until it succeeds or the member ends. keepAlive learns of either.
		for sleep(m.ctx, delay) == nil {
			if _, _, err := m.heartbeat(m.ctx, request); err == nil || errors.Is(err, ErrUnknownMember) {
				return
			}
			delay = failurePause
		}
	})
}

// shardCommit is a position to commit.
type shardCommit struct {
	shard           *ownedShard
	offset, lineage uint64
}

// commitAll sends one request for each stream, all at once. The transaction may be nil.
func commitAll(ctx context.Context, commits []shardCommit, transaction *varvev1.TransactionProducer) error {
	type destination struct {
		member *member
		stream string
	}
	requests := map[destination][]shardCommit{}
	for _, c := range commits {
		if c.shard.rewound.Load() {
			return &Error{Op: "commit for group " + c.shard.member.group.name, Applied: AppliedNo, Err: ErrNotAssigned}
		}
		to := destination{c.shard.member, c.shard.stream}
		requests[to] = append(requests[to], c)
	}
	var calls sync.WaitGroup
	errs := make(chan error, len(requests))
	for _, commits := range requests {
		calls.Go(func() {
			var list []*varvev1.ShardCommit
			for _, c := range commits {
				list = append(list, &varvev1.ShardCommit{Shard: c.shard.number, Generation: c.shard.generation, Offset: &c.offset, Lineage: c.lineage})
			}
			if _, err := commits[0].shard.send(ctx, transaction, list...); err != nil {
				errs <- err
				return
			}
			for _, c := range commits {
				c.shard.committed.Store(c.offset) // A late store of a lower offset only repeats a commit.
			}
		})
	}
	calls.Wait()
	close(errs)
	return <-errs
}
