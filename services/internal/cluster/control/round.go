package control

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
)

// pageShards is how many rows are read at once; between two pages the registrations
// are read again.
const pageShards = 500

// round goes through the shards of one broker after another, those of which something
// has changed, and sees to each shard. Nothing is read while nothing changes.
//
//	registrations change -> due: when are this broker's shards to be gone through?
//	          its time comes -> sweep: page by page, see(shard), several at once
//	   a shard has to wait -> for another broker to come, or for a while
type round struct {
	*term
	name    string
	workers int
	// recheck, unless it is zero, is how often the shards of a demoted or draining broker are checked again.
	// A broker that does not know of that yet may have granted it an epoch.
	recheck time.Duration
	// due says when a broker's shards must be gone through after its standing changed.
	due func(is standing) (at time.Time, ok bool)
	// see does what a shard needs now. broker is the one whose shards these are.
	see func(ctx context.Context, r *roll, broker meta.BrokerID, row catalog.ShardRow) (outcome, error)

	roll     *roll
	plans    map[meta.BrokerID]*plan
	arrivals int // how often a broker came that shards may wait for
}

// plan is what a round has before it with one broker.
type plan struct {
	at      time.Time      // when to go through its shards; zero: not at all
	checked meta.StorageID // the storage id under which its shards were last found in order
	blocked bool           // some wait for another broker to come
	retry   time.Duration  // how long the last failure was waited out
}

// Failures are tried again after a second, then after twice as long each time.
const longestRetry = 2 * time.Minute

// outcome is how a shard was left.
type outcome uint8

const (
	settled outcome = iota // nothing was to do
	changed                // it has what it needs now
	blocked                // it needs a broker that is not here
	again                  // it did not work, and may later
	outcomes
)

func (r *round) run(ctx context.Context) error {
	return r.follow(ctx, r.name, func(ctx context.Context) (await, error) {
		verdict := r.Fitness.Unchanged()
		at, err := r.cat.Revision(ctx)
		if err != nil {
			return nil, err
		}
		wait, err := r.step(ctx)
		if err != nil {
			return nil, err
		}
		return r.untilRegistered(verdict, at, wait), nil
	})
}

// step takes in the registrations, and goes through the shards of the one broker that
// is due first. It returns how long nothing else is to be done.
func (r *round) step(ctx context.Context) (time.Duration, error) {
	if r.roll == nil {
		holders, err := r.cat.Shards().Holders(ctx)
		if err != nil {
			return 0, err
		}
		r.roll, r.plans = newRoll(r.Patience, holders), make(map[meta.BrokerID]*plan)
		r.roll.ranking = r.Fitness
	}
	if err := r.call(ctx); err != nil {
		return 0, err
	}
	if len(r.roll.here) < 2 {
		return long, nil // a broker alone has nobody to give anything to
	}
	first, at := r.next()
	if first == "" {
		return long, nil
	}
	if wait := at.Sub(r.roll.now); wait > 0 {
		return wait, nil
	}
	return 0, r.sweep(ctx, first)
}

// next is the broker that is due first, if any is.
func (r *round) next() (first meta.BrokerID, at time.Time) {
	for id, p := range r.plans {
		t := p.at
		if t.IsZero() {
			continue
		}
		if r.roll.known[id].missing && t.Before(r.roll.hold) {
			t = r.roll.hold
		}
		if first == "" || t.Before(at) || t.Equal(at) && id < first {
			first, at = id, t
		}
	}
	return first, at
}

// call reads the registrations and plans what follows from them.
func (r *round) call(ctx context.Context) error {
	here, err := r.cat.Brokers().List(ctx)
	if err != nil {
		return err
	}
	now := time.Now()
	for _, id := range r.roll.call(now, here) {
		is := r.roll.known[id]
		p := r.plans[id]
		if p == nil {
			p = &plan{}
			r.plans[id] = p
		}
		at, ok := r.due(is)
		switch {
		case ok:
			p.at = at
		case p.checked != is.row.Storage:
			p.at = now.Add(time.Second) // what is known to need something comes first
		default:
			p.at = time.Time{}
		}
		if is.missing || is.row.Draining {
			continue
		}
		r.arrivals++
		for _, other := range r.plans {
			if other.blocked || other.retry > 0 {
				other.at, other.blocked, other.retry = now, false, 0
			}
		}
	}
	return nil
}

// sweep sees to every shard that a broker is a member of.
func (r *round) sweep(ctx context.Context, id meta.BrokerID) error {
	p, began, arrivals, storage := r.plans[id], r.roll.now, r.arrivals, r.roll.known[id].row.Storage
	p.at, p.checked = time.Time{}, meta.StorageID{}
	var count [outcomes]atomic.Int64
	err := r.pages(ctx, id, func(ctx context.Context, row catalog.ShardRow) error {
		o, err := r.see(ctx, r.roll, id, row)
		count[o].Add(1)
		return err
	})
	switch {
	case err != nil && holdsUp(err):
		p.at = r.roll.now
		return err
	case err != nil:
		r.Logger.Error("cannot process the shards of a broker", "broker", id, "error", err)
		count[again].Add(1)
	}
	if n := count[changed].Load() + count[blocked].Load() + count[again].Load(); n > 0 {
		r.Logger.Info(r.name, "broker", id, "changed", count[changed].Load(), "waiting", count[blocked].Load(), "failed", count[again].Load())
	}
	now := time.Now()
	switch {
	case count[again].Load() > 0:
		p.retry = job.Backoff{First: time.Second, Max: longestRetry}.After(p.retry)
		p.by(now.Add(p.retry))
	case count[blocked].Load() > 0 && r.arrivals != arrivals:
		p.by(now) // somebody came meanwhile
	case count[blocked].Load() > 0:
		p.blocked, p.retry = true, 0
	default:
		p.checked, p.retry = storage, 0
	}
	if r.rechecks(id) {
		p.by(now.Add(r.recheck))
	}
	if at, ok := r.due(r.roll.known[id]); ok && at.After(began) {
		p.by(at) // this was for another reason, and too early for that one
	}
	return nil
}

func (r *round) rechecks(id meta.BrokerID) bool {
	is := r.roll.known[id]
	return r.recheck > 0 && !is.missing && (is.fitness.Demoted() || is.row.Draining)
}

// by makes sure that the shards are gone through at that time or before.
func (p *plan) by(t time.Time) {
	if p.at.IsZero() || t.Before(p.at) {
		p.at = t
	}
}

// pages hands on all that a broker is a member of, and keeps the roll fresh meanwhile.
func (r *round) pages(ctx context.Context, id meta.BrokerID, see func(context.Context, catalog.ShardRow) error) error {
	if r.inOrder(ctx, id) {
		return nil
	}
	var last *meta.ShardID
	for {
		rows, more, err := r.cat.Shards().Held(ctx, id, last, pageShards)
		if err != nil {
			return err
		}
		if err := each(ctx, r.workers, rows, see); err != nil || !more {
			return err
		}
		last = &rows[len(rows)-1].ID
		arrivals := r.arrivals
		if err := r.call(ctx); err != nil {
			return err
		}
		if r.arrivals != arrivals && r.inOrder(ctx, id) {
			return nil
		}
	}
}

// inOrder reports whether a broker is in service, and the census shows that each of its shards has enough members,
// none of which is due to leave. Another member that is away has a plan of its own.
func (r *round) inOrder(ctx context.Context, id meta.BrokerID) bool {
	// The shards of a lost broker, or of one that has just begun to drain, must not wait for a count.
	s := r.roll.known[id]
	if r.Census == nil || s.missing || s.row.Draining && (r.recheck == 0 || r.roll.now.Sub(s.since) < r.recheck) {
		return false
	}
	placements, err := r.Census.Placements(ctx)
	return err == nil && !slices.ContainsFunc(placements, func(p catalog.Placement) bool {
		if r.rechecks(id) {
			_, _, replaceable := r.roll.successor(p.Row)
			return p.Row.Leader.Broker == id && replaceable
		}
		_, holds := p.Row.Member(id)
		_, leaves := r.leaving(r.roll, p.Row)
		return holds && (len(p.Row.Members) < r.CurrentCopies() || leaves)
	})
}

// each does something for every row, several at once.
func each(ctx context.Context, workers int, rows []catalog.ShardRow, do func(context.Context, catalog.ShardRow) error) error {
	g := run.NewGroup(ctx)
	var next atomic.Int64
	for range min(workers, len(rows)) {
		g.Go("shards", func(ctx context.Context) error {
			for i := next.Add(1) - 1; i < int64(len(rows)) && ctx.Err() == nil; i = next.Add(1) - 1 {
				if err := do(ctx, rows[i]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return errors.Join(g.Wait(), ctx.Err())
}
