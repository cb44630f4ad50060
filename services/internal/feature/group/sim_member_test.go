package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// simMember is a client that follows the protocol, however slowly.
type simMember struct {
	w      *world
	group  Name
	reads  []string
	broker int

	id      string // Empty while it is not in the group.
	streams []StreamState
	lineage meta.Lineage // Of the log, when its join was answered; 0 before.
	lease   time.Time
	sent    int // The number of requests so far.
	heard   int // The newest request that was answered.

	active, revoked, released []Grant // Revoked shards are still active.
	silentUntil, stuckUntil   time.Time
	protected                 bool // The log was abandoned, and has kept the member's join.
}

func (m *simMember) incarnation(stream string) meta.Incarnation {
	return m.streams[slices.IndexFunc(m.streams, func(s StreamState) bool { return s.Name == stream })].Incarnation
}

func (m *simMember) shard(g Grant) shardID {
	return shardID{m.group, g.Stream, m.incarnation(g.Stream), g.Shard}
}

func (m *simMember) activeIn(stream string) (n int) {
	for _, g := range m.active {
		if g.Stream == stream {
			n++
		}
	}
	return n
}

// reset forgets the membership, as after a crash.
func (m *simMember) reset() { *m = simMember{w: m.w, group: m.group, reads: m.reads, broker: m.broker} }

func (m *simMember) act() {
	w := m.w
	switch {
	case w.now.Before(m.silentUntil) && !w.calm:
	case w.chance(80):
		m.silentUntil = w.now.Add(time.Duration(w.rng.Int64N(int64(4 * simSession))))
	case w.chance(40):
		m.stuckUntil = w.now.Add(3 * simRelease)
	case w.chance(100):
		m.reset()
	case m.id != "" && w.chance(40):
		m.leave()
	case m.lineage == 0:
		m.join()
	case len(m.active) > 0 && w.chance(4):
		m.commit(m.active[w.rng.IntN(len(m.active))])
	default:
		if len(m.active) > 0 && w.chance(10) {
			m.revoked = append(m.revoked, m.active[0]) // It cannot read the shard, and gives it back.
		}
		if w.calm || w.now.After(m.stuckUntil) {
			m.active = slices.DeleteFunc(m.active, func(g Grant) bool { return slices.Contains(m.revoked, g) })
			m.released, m.revoked = append(m.released, m.revoked...), nil
		}
		h := Heartbeat{Caller: Caller{m.group, m.id, m.reads}, Released: slices.Clone(m.released[max(0, len(m.released)-8):])}
		m.request(func(ctx context.Context, c *Coordinator) (Assignment, error) { return c.Heartbeat(ctx, h) })
	}
}

func (m *simMember) join() {
	if w := m.w; m.id == "" {
		w.ids++
		m.id = fmt.Sprint("m", w.ids)
		for _, name := range m.reads {
			m.streams = append(m.streams, w.streams[name])
		}
	}
	j := Join{Group: m.group, Member: m.id, Streams: m.streams, SessionTimeout: simSession, ReleaseTimeout: simRelease}
	m.request(func(ctx context.Context, c *Coordinator) (Assignment, error) { return c.Join(ctx, j) })
}

func (m *simMember) leave() {
	w, caller := m.w, Caller{m.group, m.id, m.reads}
	m.reset()
	w.send(func() { w.on(w.leader, func(ctx context.Context, c *Coordinator) { _ = c.Leave(ctx, caller) }) })
}

// commit asks for a stamp, perhaps long after the member has lost the shard.
func (m *simMember) commit(g Grant) {
	w, shard, lineage := m.w, m.shard(g), m.lineage
	commit := Commit{Group: m.group, Member: m.id, Stream: g.Stream, Incarnation: shard.incarnation, Grants: []Grant{g}}
	w.send(func() {
		w.on(m.broker, func(ctx context.Context, c *Coordinator) {
			// A repeated join may have brought the id into a later lineage, as another member.
			if stamps, err := c.Stamps(ctx, commit); err == nil && (lineage == w.log.lineage || w.mutation != intact) {
				order := 2 * w.grants[ownership{shard, commit.Member, g.Generation, lineage}]
				w.checkStamp(shard, issued{order, order, stamps[0]})
			}
		})
	})
}

// request sends a join or a heartbeat. An answer that a newer one has overtaken is ignored.
func (m *simMember) request(call func(context.Context, *Coordinator) (Assignment, error)) {
	m.sent++
	w, id, number, sent, broker := m.w, m.id, m.sent, m.w.now, m.broker
	w.send(func() {
		w.on(broker, func(ctx context.Context, c *Coordinator) {
			lineage := w.log.lineage
			a, err := call(ctx, c)
			if lineage != w.log.lineage {
				return // The answer may be of either lineage.
			}
			if err == nil {
				w.checkAnswer(m.group, a)
			}
			w.send(func() {
				if m.id == id && number > m.heard {
					m.heard = number
					m.answered(sent, lineage, a, err)
				}
			})
		})
	})
}

func (m *simMember) answered(sent time.Time, lineage meta.Lineage, a Assignment, err error) {
	switch {
	case errors.Is(err, ErrUnknownMember), errors.Is(err, meta.ErrDeleted), errors.Is(err, meta.ErrExists):
		m.reset()
	case err != nil:
		m.broker = m.w.leader
	case len(a.Streams) < len(m.reads), m.lineage != 0 && m.lineage != lineage:
		m.leave()
	default:
		m.lineage, m.lease = lineage, sent.Add(simSession)
		// A shard stays active until the member stops it, even if the answer no longer lists it.
		for _, g := range a.Assigned {
			if !slices.Contains(m.active, g) && !slices.Contains(m.released, g) {
				m.active = append(m.active, g)
			}
		}
		m.revoked = slices.Clone(a.Revoked)
	}
}
