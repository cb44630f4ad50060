package group

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// Ends are the first and the next offset of a shard of the log. They are zero while the log does
// not exist.
type Ends struct {
	Lineage     meta.Lineage
	Start, Tail meta.Offset
}

// Log is the stream in which the coordinators keep their groups. A method fails with a
// [meta.NotLeader] if another broker leads the shard.
type Log interface {
	// Ends is linearizable. With use, it creates the log, wakes the shard and keeps it awake.
	// Without, it does none of that.
	Ends(ctx context.Context, shard uint32, use bool) (Ends, error)
	// Read calls each with the value of every record between the ends, without waking the shard.
	Read(ctx context.Context, shard uint32, ends Ends, each func(value []byte) error) error
	// Append stores the values durably, all or none, if at is the shard's next offset. It returns
	// the lineage in which they were stored.
	Append(ctx context.Context, shard uint32, at meta.Offset, values [][]byte) (meta.Lineage, error)
	// Trim removes the records before an offset.
	Trim(ctx context.Context, shard uint32, before meta.Offset) error
}

const (
	// logTimeout bounds one step on the log, for which other requests of the partition wait.
	logTimeout = 30 * time.Second
	// The log is rewritten when it is rewriteFactor times as large as its groups, and at least
	// defaultRewriteBytes large.
	rewriteFactor, defaultRewriteBytes = 4, 256 << 10
	// appendBytes is the most that a rewrite appends at once. A larger group is appended alone.
	appendBytes = 512 << 10
)

// partition drives the machine of one shard of the log.
type partition struct {
	warned atomic.Pointer[time.Time] // When a surplus was last logged.

	c     *Coordinator
	shard uint32

	members atomic.Int64  // Of all loaded groups.
	doubted atomic.Bool   // The log has failed since the groups were loaded.
	unswept atomic.Bool   // The groups were loaded after the last sweep.
	joined  chan struct{} // Holds a token when the partition has gained its first member.

	lock    chan struct{}          // Holds a token while the fields below are in use.
	machine *machine               // Nil until the groups are loaded.
	changed map[Name]chan struct{} // Closed at the group's next version.
}

func (p *partition) acquire(ctx context.Context) error {
	select {
	case p.lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnavailable, "waiting for the group's coordinator: %w", context.Cause(ctx))
	}
}

func (p *partition) release() { <-p.lock }

// step runs a transition on groups that were current at some moment after the call began. It
// stores the version that the transition returns, and returns the group as it is then.
func (p *partition) step(ctx context.Context, name Name, use bool, transition func(*machine) (*Group, error)) (*Group, error) {
	// The confirmation runs outside the lock, so that heartbeats do not wait for each other.
	var ends Ends
	var err error
	confirm := p.c.mutation != answerWithoutConfirming || p.members.Load() == 0
	if confirm {
		if ends, err = p.c.opts.Log.Ends(ctx, p.shard, use || p.members.Load() > 0); err != nil {
			if ctx.Err() == nil {
				p.doubted.Store(true) // Members must not expire for the time that the log was away.
			}
			return nil, err
		}
	}
	if err := p.acquire(ctx); err != nil {
		return nil, err
	}
	defer p.release()
	// An abandoned append would make the partition load again, so the caller cannot cancel one.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), logTimeout)
	defer cancel()
	if m := p.machine; p.doubted.Swap(false) || m == nil || confirm && (ends.Lineage != m.lineage || ends.Tail > m.next) {
		if err := p.load(ctx); err != nil {
			return nil, p.fail("loading the groups", err)
		}
	}
	m := p.machine
	if p.c.opts.Time != nil {
		m.time = p.c.opts.Time()
	}
	defer func() {
		if p.machine == m {
			m.account(name)
		}
	}()
	before := m.classic[name].summary()
	next, err := transition(m)
	if errors.Is(err, errNotAnnounced) {
		if err := p.append(ctx, nil); err != nil {
			return nil, p.fail("announcing the coordinator", err)
		}
		next, err = transition(m)
	}
	if err != nil || next == nil {
		if after := m.classic[name].summary(); after != before { // A part that is not stored has changed.
			p.count()
			if after.round != before.round {
				p.notify(name)
			}
		}
		return m.groups[name], err
	}
	if m.groups[name].occupied() {
		m.noteUse(next)
	}
	if err := p.append(ctx, next); err != nil {
		return nil, p.fail("storing group "+name.String(), err)
	}
	p.notify(name)
	if m.logBytes > max(p.c.rewriteBytes, rewriteFactor*m.liveBytes) {
		if err := p.rewrite(ctx); err != nil {
			_ = p.fail("rewriting the groups", err) // The change itself is durable.
		}
	}
	return m.groups[name], nil
}

// load replaces the machine with one that has read the whole log.
func (p *partition) load(ctx context.Context) error {
	p.unswept.Store(true)
	p.unload()
	log := p.c.opts.Log
	ends, err := log.Ends(ctx, p.shard, false)
	if err != nil {
		return err
	}
	m := newMachine(ends.Lineage, ends.Start, p.c.mutation)
	err = log.Read(ctx, p.shard, ends, func(value []byte) error {
		r, err := decodeRecord(value)
		if err != nil {
			return meta.Errorf(meta.ErrCorrupt, "record %d of shard %d of the groups' log: %w", m.next, p.shard, err)
		}
		m.apply(time.Time{}, r, len(value))
		return nil
	})
	if err != nil {
		return err
	}
	p.machine, m.memory = m, &p.c.memory
	for name := range m.groups {
		m.account(name)
	}
	if m.members() > 0 && m.mutation != serveWithoutAnnouncing {
		if err := p.append(ctx, nil); err != nil {
			return err
		}
	}
	// No earlier coordinator confirms a heartbeat from now on.
	if m.mutation != expireOnLoad {
		m.restartTimers(p.c.now())
	}
	p.count()
	return nil
}

// unload forgets the groups, and wakes the heartbeats that wait for them.
func (p *partition) unload() {
	if m := p.machine; m != nil {
		for name := range m.counted {
			m.setCounted(name, 0)
		}
	}
	p.machine = nil
	p.members.Store(0)
	for name := range p.changed {
		p.notify(name)
	}
}

// fail handles a failure of the log, after which the machine may differ from it.
func (p *partition) fail(operation string, err error) error {
	p.unload()
	if _, moved := errors.AsType[*meta.NotLeader](err); moved {
		return err
	}
	p.c.metrics.failures.Inc()
	p.c.opts.Logger.Warn("the log of the consumer groups failed; the next request loads it again", "shard", p.shard, "operation", operation, "error", err)
	return fmt.Errorf("%s: %w", operation, err)
}

// append stores versions and applies them. A nil version announces this coordinator.
func (p *partition) append(ctx context.Context, versions ...*Group) error {
	m := p.machine
	values := make([][]byte, len(versions))
	for i, g := range versions {
		values[i] = record{m.lineage, g}.encode()
	}
	lineage, err := p.c.opts.Log.Append(ctx, p.shard, m.next, values)
	if _, overtaken := errors.AsType[*meta.ConditionFailed](err); overtaken {
		return meta.Errorf(meta.ErrUnavailable, "the group's coordinator has changed: try again")
	}
	if err == nil && lineage != m.lineage {
		return meta.Errorf(meta.ErrUnknown, "the log of the groups was rewound: try again")
	}
	if err != nil && m.mutation != answerBeforeDurable {
		return err
	}
	now := p.c.now()
	m.announced = true
	for i, g := range versions {
		m.apply(now, record{m.lineage, g}, len(values[i]))
		if g != nil {
			m.account(g.Name)
		}
	}
	p.count()
	return nil
}

// rewrite appends every group again and trims the records before. It may stop at any point.
func (p *partition) rewrite(ctx context.Context) error {
	m := p.machine
	first, garbage := m.next, m.logBytes
	if m.mutation == trimBeforeRewriting {
		_ = p.c.opts.Log.Trim(ctx, p.shard, first)
	}
	for groups := m.sorted(); len(groups) > 0; {
		n := 1
		for size := m.sizes[groups[0].Name]; n < len(groups) && size+m.sizes[groups[n].Name] <= appendBytes; n++ {
			size += m.sizes[groups[n].Name]
		}
		if err := p.append(ctx, groups[:n]...); err != nil {
			return err
		}
		groups = groups[n:]
	}
	m.logBytes -= garbage
	return p.c.opts.Log.Trim(ctx, p.shard, first)
}

// count publishes the number of members, and starts the expiry with the first one.
func (p *partition) count() {
	if n := int64(p.machine.members()); p.members.Swap(n) == 0 && n > 0 {
		job.Notify(p.joined)
	}
}

func (p *partition) notify(name Name) {
	if changed := p.changed[name]; changed != nil {
		close(changed)
		delete(p.changed, name)
	}
}

// watch returns a channel that is closed when a group changes. The lock is held.
func (p *partition) watch(name Name) <-chan struct{} {
	if p.changed[name] == nil {
		p.changed[name] = make(chan struct{})
	}
	return p.changed[name]
}

// await returns a group once the generation of a member differs from the given one, or when ctx
// ends. It returns last if it learns nothing newer.
func (p *partition) await(ctx context.Context, last *Group, member string, generation uint64) *Group {
	for p.acquire(ctx) == nil {
		if p.machine == nil {
			p.release()
			break
		}
		name := last.Name
		last = p.machine.groups[name]
		if m := last.member(member); m == nil || m.Generation != generation {
			p.release()
			break
		}
		changed := p.watch(name)
		p.release()
		select {
		case <-changed:
		case <-ctx.Done():
			return last
		}
	}
	return last
}

// expire removes the members whose sessions have ended. Stalled is for how long this broker has
// not been running, which does not count against them.
func (p *partition) expire(ctx context.Context, stalled time.Duration) {
	// Heartbeats wait for the lock and the log too, so a session that ends during that wait is left
	// to the next call, which counts the wait as stalled.
	began := p.c.now()
	if p.acquire(ctx) != nil {
		return
	}
	var due []Name
	if p.doubted.Swap(false) {
		p.unload()
	} else if m := p.machine; m != nil {
		if stalled > 0 {
			m.postpone(stalled)
		}
		due = m.due(began)
	}
	p.release()
	for _, name := range due {
		var expired []string
		_, err := p.step(ctx, name, false, func(m *machine) (next *Group, _ error) {
			next, expired = m.expire(began, name)
			return next, nil
		})
		if err != nil {
			return // The groups are loaded again by the next request, or by another broker.
		}
		for _, id := range expired {
			p.c.metrics.expired.Inc()
			p.c.opts.Logger.Info("a member of a consumer group has expired", "group", name.String(), "member", id)
		}
	}
}
