package group

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/limit/share"
)

const (
	// expireEvery is how often a partition with members looks for sessions that have ended.
	expireEvery = 250 * time.Millisecond
	// stallAfter is the delay of that check from which the broker counts as having been paused.
	stallAfter = 500 * time.Millisecond
	// lookupTimeout bounds how long a heartbeat waits for the catalog.
	lookupTimeout = 250 * time.Millisecond
	// lookupEvery is how often a waiting heartbeat looks for new shards.
	lookupEvery = time.Second
)

// Catalog tells the coordinator about streams.
type Catalog interface {
	// Shards returns the number of shards of an incarnation, or 0 if it is deleted. Unless fresh
	// is set, a deletion may be noticed a few seconds late.
	Shards(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation, fresh bool) (uint32, error)
}

// Options configure a [Coordinator]. Log, Catalog and Logger are required.
type Options struct {
	Log     Log
	Catalog Catalog
	Logger  *slog.Logger
	Memory  int64              // Namespaces share it as a [share.Pool]. Zero means no limit.
	Account *memory.Account    // It is charged for that memory. It may be nil.
	Time    func() meta.Micros // The wall clock for [Group.Used]. It may be nil.
}

// Coordinator serves the groups whose shard of the log this broker leads. For any other group its
// methods fail with the [meta.NotLeader] of the log. It is safe for concurrent use.
type Coordinator struct {
	opts       Options
	partitions [Partitions]partition
	metrics    metrics
	memory     share.Pool

	now          func() time.Time // Only differences matter, so the wall clock does not.
	rewriteBytes int
	mutation     mutation
}

// New returns a coordinator. Members expire only while [Coordinator.Run] runs.
func New(o Options) *Coordinator {
	c := &Coordinator{opts: o, now: time.Now, rewriteBytes: defaultRewriteBytes, memory: share.Pool{Limit: o.Memory, Account: o.Account}}
	c.metrics = newMetrics(c)
	for i := range c.partitions {
		p := &c.partitions[i]
		p.c, p.shard = c, uint32(i)
		p.lock, p.joined, p.changed = make(chan struct{}, 1), make(chan struct{}, 1), map[Name]chan struct{}{}
	}
	return c
}

// Run expires members until ctx ends.
func (c *Coordinator) Run(ctx context.Context) {
	var partitions sync.WaitGroup
	for i := range c.partitions {
		partitions.Go(func() { c.partitions[i].run(ctx) })
	}
	partitions.Wait()
}

// run expires members while the partition has any.
func (p *partition) run(ctx context.Context) {
	var last time.Time // Of the previous pass. It is zero while there are no members.
	_ = job.Periodic{
		Name: job.Groups, Delay: job.UntilWoken, Wake: p.joined,
		Next: func() time.Duration {
			if p.members.Load() == 0 {
				last = time.Time{}
				return 0
			}
			return expireEvery
		},
		Pass: func(ctx context.Context) error {
			previous := last
			last = p.c.now()
			if previous.IsZero() {
				return nil
			}
			stalled := last.Sub(previous) - expireEvery
			if stalled < stallAfter {
				stalled = 0
			}
			ctx, cancel := context.WithTimeout(ctx, logTimeout)
			defer cancel()
			p.expire(ctx, stalled)
			return nil
		},
	}.Run(ctx) // No pass ends the job.
}

func (c *Coordinator) partition(name Name) *partition { return &c.partitions[name.Partition()] }

func assignmentOf(g *Group, name Name, member string) (Assignment, error) {
	a, ok := g.Assignment(member)
	if !ok {
		return a, unknownMember(name, member)
	}
	return a, nil
}

// Join adds a member to a group and returns its first assignment. Shards that other members have
// to release first follow in the answers to its heartbeats.
func (c *Coordinator) Join(ctx context.Context, j Join) (Assignment, error) {
	if err := j.normalize(); err != nil {
		return Assignment{}, err
	}
	var next *Group
	var refused error
	join := func(m *machine) (*Group, error) {
		next, refused = m.join(c.now(), j)
		return next, refused
	}
	p := c.partition(j.Group)
	g, err := p.step(ctx, j.Group, true, join)
	if errors.Is(refused, meta.ErrInvalid) || errors.Is(refused, meta.ErrDeleted) || errors.Is(refused, ErrNoMemory) {
		// A group without members keeps its deleted streams until it is read, and they may be the
		// cause. Listing removes them: from this group or, if it is new, from those of its namespace.
		affected := func(n Name) bool { return n == j.Group || g == nil && n.Namespace == j.Group.Namespace }
		if err = c.List(ctx, p.shard, affected, func(*Group) bool { return true }); err == nil {
			g, err = p.step(ctx, j.Group, true, join)
		}
	}
	if err != nil {
		return Assignment{}, err
	}
	if next != nil {
		c.metrics.joined.Inc()
	}
	return assignmentOf(g, j.Group, j.Member)
}

// Heartbeat keeps a member in its group.
type Heartbeat struct {
	Caller
	Released []Grant // The shards that the member has stopped processing.
	Finished []Finished
	// The answer is delayed for up to Wait while the member's assignment has this generation.
	// Wait is cut to a third of the session timeout.
	Generation uint64
	Wait       time.Duration
}

// Heartbeat renews a member's session and returns its assignment. The member may process its
// shards until one session timeout after it sent the request.
func (c *Coordinator) Heartbeat(ctx context.Context, h Heartbeat) (Assignment, error) {
	p, began := c.partition(h.Group), c.now()
	g, err := p.step(ctx, h.Group, false, func(m *machine) (*Group, error) {
		next, err := m.heartbeat(c.now(), h.Caller, h.Released)
		if err == nil {
			m.noteFinished(h.Caller, h.Finished)
		}
		return next, err
	})
	if err != nil {
		return Assignment{}, err
	}
	if g, err = c.followStreams(ctx, g, h.Member); err != nil {
		return Assignment{}, err
	}
	if m := g.member(h.Member); m != nil && h.Wait > 0 {
		waiting, cancel := context.WithTimeout(ctx, min(h.Wait, m.SessionTimeout/3)-c.now().Sub(began))
		defer cancel()
		for {
			step, stop := context.WithTimeout(waiting, lookupEvery)
			g = p.await(step, g, h.Member, h.Generation)
			unchanged := step.Err() != nil
			stop()
			if !unchanged || waiting.Err() != nil || g == nil {
				break
			}
			if g, err = c.followStreams(ctx, g, h.Member); err != nil {
				return Assignment{}, err
			}
		}
	}
	return assignmentOf(g, h.Group, h.Member)
}

// followStreams stores the deletion and the growth of a group's streams, for a heartbeat of a member.
func (c *Coordinator) followStreams(ctx context.Context, g *Group, member string) (*Group, error) {
	// A catalog that is away must not end the session. A later heartbeat notices the deletion.
	lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	changes, _ := c.streamChanges(lookup, g, false)
	next, err := c.observe(ctx, g, changes)
	switch {
	case err != nil:
		return nil, err
	case next == nil:
		return nil, unknownMember(g.Name, member)
	}
	if surplus := next.surplusGrowth(next.member(member), changes); surplus != nil {
		c.reportSurplus(g.Name, "streams", len(surplus), "first", surplus[0])
	}
	return next, nil
}

// streamChanges returns the streams of a group that are deleted or have gained shards. After an
// error it has those that it could look up.
func (c *Coordinator) streamChanges(ctx context.Context, g *Group, fresh bool) (changes []StreamState, failed error) {
	for _, s := range g.Streams {
		shards, err := c.opts.Catalog.Shards(ctx, g.Name.Stream(s.Name), s.Incarnation, fresh)
		if err != nil {
			failed = err
		} else if shards == 0 || int(shards) > len(s.Shards) {
			changes = append(changes, StreamState{s.Name, s.Incarnation, shards})
		}
	}
	return changes, failed
}

// observe stores changes of streams, and returns the group as it is then.
func (c *Coordinator) observe(ctx context.Context, g *Group, changes []StreamState) (*Group, error) {
	if len(changes) == 0 {
		return g, nil
	}
	return c.partition(g.Name).step(ctx, g.Name, false, func(m *machine) (*Group, error) { return m.observe(g.Name, changes), nil })
}

// current returns a group without its deleted streams, or nil if that leaves none.
func (c *Coordinator) current(ctx context.Context, g *Group) (*Group, error) {
	for g != nil { // It is repeated only if another request changes the streams in between.
		changes, err := c.streamChanges(ctx, g, true)
		if err != nil || len(changes) == 0 {
			return g, err
		}
		before := g
		if g, err = c.observe(ctx, g, changes); err != nil || g == before {
			return g, err
		}
	}
	return nil, nil
}

// Leave removes a member, whose shards go to the others at once. It can be repeated.
func (c *Coordinator) Leave(ctx context.Context, caller Caller) error {
	var next *Group
	_, err := c.partition(caller.Group).step(ctx, caller.Group, false, func(m *machine) (_ *Group, err error) {
		next, err = m.leave(caller)
		return next, err
	})
	if err == nil && next != nil {
		c.metrics.left.Inc()
	}
	return err
}

// Stamps checks commits and returns their stamps: one for each grant of a member, or a single one
// for a commit from outside the group.
func (c *Coordinator) Stamps(ctx context.Context, commit Commit) (stamps []entry.Stamp, err error) {
	_, err = c.partition(commit.Group).step(ctx, commit.Group, false, func(m *machine) (_ *Group, err error) {
		stamps, err = m.stamps(commit)
		return nil, err
	})
	if errors.Is(err, ErrUnknownMember) || errors.Is(err, ErrNotAssigned) {
		c.metrics.refused.Inc()
	}
	return stamps, err
}

// Get returns a group, or nil if there is none.
func (c *Coordinator) Get(ctx context.Context, name Name) (*Group, error) {
	g, err := c.partition(name).step(ctx, name, false, func(*machine) (*Group, error) { return nil, nil })
	if err != nil || g == nil {
		return nil, err
	}
	return c.current(ctx, g)
}

// List calls each with the groups of one partition that match, in the order of their names, until
// it returns false.
func (c *Coordinator) List(ctx context.Context, partition uint32, match func(Name) bool, each func(*Group) bool) error {
	var groups []*Group
	_, err := c.partitions[partition].step(ctx, Name{}, false, func(m *machine) (*Group, error) {
		groups = m.sorted()
		return nil, nil
	})
	if err != nil {
		return err
	}
	for _, g := range groups {
		if !match(g.Name) {
			continue
		}
		if g, err = c.current(ctx, g); err != nil || g != nil && !each(g) {
			return err
		}
	}
	return nil
}

// Forget removes streams from a group, and with the last one the group. It fails with [ErrInUse]
// if a member reads one of them. The caller deletes the positions first.
func (c *Coordinator) Forget(ctx context.Context, name Name, streams []string) error {
	_, err := c.partition(name).step(ctx, name, false, func(m *machine) (*Group, error) { return m.forget(name, streams) })
	return err
}
