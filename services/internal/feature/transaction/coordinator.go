package transaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/limit/share"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// Host reaches the leaders of shards. Its calls succeed for a shard that the catalog no longer has.
type Host interface {
	// End stores an end marker. The first commit after a cut makes the shard fix its part of the snapshot.
	End(ctx context.Context, id meta.ShardID, end participant.Marker, after Cut) error
	// Archive returns when all that a shard has committed is in the bucket.
	Archive(ctx context.Context, id meta.ShardID) error
	// ArchiveLog is Archive for a shard of the coordinator's log.
	ArchiveLog(ctx context.Context, shard uint32) error
}

// Options configure a [Coordinator]. Only MaxTimeout is optional.
type Options struct {
	Log        group.Log
	Host       Host
	Logger     *slog.Logger
	Memory     *share.Pool
	Time       func() meta.Micros
	MaxTimeout time.Duration
}

// Coordinator serves the namespaces whose shard of the log this broker leads. For any other, its methods fail
// with the [meta.NotLeader] of the log. They need [Coordinator.Run], and are safe for concurrent use.
type Coordinator struct {
	opts       Options
	partitions [Partitions]partition
	stopped    chan struct{}
	metrics
}

// New returns a coordinator. It starts no goroutine.
func New(o Options) *Coordinator {
	o.MaxTimeout = cmp.Or(o.MaxTimeout, DefaultMaxTimeout)
	c := &Coordinator{opts: o, stopped: make(chan struct{}), metrics: newMetrics()}
	for i := range c.partitions {
		p := &c.partitions[i]
		p.c, p.shard, p.finishers = c, uint32(i), map[entry.Stamp]*finisher{}
		p.requests, p.finished = make(chan *request, 256), make(chan *finisher, 64)
	}
	return c
}

// Run serves requests until ctx ends.
func (c *Coordinator) Run(ctx context.Context) {
	defer close(c.stopped)
	var partitions sync.WaitGroup
	for i := range c.partitions {
		partitions.Go(func() { c.partitions[i].run(ctx) })
	}
	partitions.Wait()
}

// step runs a request. After an error, the caller must not use what the request's functions set.
func (c *Coordinator) step(ctx context.Context, partition uint32, r request) (*State, *finisher, error) {
	r.ctx, r.done = ctx, make(chan struct{})
	for queue := c.partitions[partition].requests; ; queue = nil {
		select {
		case queue <- &r:
		case <-r.done:
			return r.state, r.finisher, r.err
		case <-ctx.Done():
			return nil, nil, meta.Errorf(meta.ErrUnknown, "the coordinator of the transaction did not answer in time: %v", context.Cause(ctx))
		case <-c.stopped:
			return nil, nil, meta.Errorf(meta.ErrUnknown, "the coordinator of the transaction has stopped")
		}
	}
}

// change runs a transition for an id, and returns the id's state when it has no transaction that is finishing.
func (c *Coordinator) change(ctx context.Context, name Name, transition func(*machine) error) (*State, error) {
	for { // It is repeated only after another transaction has finished.
		s, f, err := c.step(ctx, PartitionOf(name.Namespace), request{name: name, use: true, run: transition})
		switch {
		case f == nil, err != nil && !errors.Is(err, ErrFinishing):
			return s, err
		case !f.wait(ctx):
			return s, cmp.Or(err, meta.Errorf(meta.ErrUnknown, "%w", ErrFinishing))
		case err == nil:
			return s, nil
		}
	}
}

// Init returns a new producer for an id, once the id's earlier transaction has finished.
func (c *Coordinator) Init(ctx context.Context, r Init) (participant.Producer, error) {
	if r.Timeout <= 0 || r.Timeout > c.opts.MaxTimeout {
		return participant.Producer{}, meta.Errorf(ErrTimeout,
			"a transaction's timeout of %v is out of range: use up to %v, or raise --transaction-max-timeout", r.Timeout, c.opts.MaxTimeout)
	}
	return producerOf(c.change(ctx, r.Name, func(m *machine) error { return m.initialize(r) }))
}

func producerOf(s *State, err error) (participant.Producer, error) {
	if err != nil {
		return participant.Producer{}, err
	}
	return s.Producer, nil
}

// Join returns the marker with which the request's shards may begin the transaction.
func (c *Coordinator) Join(ctx context.Context, r Join) (participant.Marker, error) {
	var begin participant.Marker
	if _, err := c.change(ctx, r.Name, func(m *machine) (err error) {
		begin, err = m.join(r)
		return err
	}); err != nil {
		return participant.Marker{}, err
	}
	return begin, nil
}

// End returns the producer for the next transaction, once all shards have the outcome of this one.
func (c *Coordinator) End(ctx context.Context, r End) (participant.Producer, error) {
	for { // It is repeated only if the transaction has gained a shard.
		s, err := c.change(ctx, r.Name, func(m *machine) error { return m.end(r) })
		if !errors.Is(err, errNotArchived) {
			return producerOf(s, err)
		}
		r.archived = s.Last.Participants
		if _, err := eachShard(s, r.archived, func(id meta.ShardID) error { return c.opts.Host.Archive(ctx, id) }); err != nil {
			return participant.Producer{}, meta.Errorf(meta.ErrUnavailable, "%v: %v", errNotArchived, err)
		}
	}
}

func errNoID(name Name) error {
	return meta.Errorf(meta.ErrNotFound, "transactional id %s does not exist: `varve transaction list` shows the open transactions", name)
}

// Abort aborts the open transaction of an id as its timeout would, and reports whether there was one.
func (c *Coordinator) Abort(ctx context.Context, name Name) (bool, error) {
	s, err := c.Get(ctx, name, func(*State) error { return nil })
	if err != nil || s.Last.Phase != Open {
		return false, err
	}
	now, err := c.change(ctx, name, func(m *machine) error {
		if m.byNumber[s.Last.Number] != nil {
			m.abort(name, byOperator)
		}
		return nil
	})
	return err == nil && now != nil && now.Last.Number == s.Last.Number && !now.Last.Phase.commits(), err
}

// Delete removes an id, once its transaction is aborted or finished.
func (c *Coordinator) Delete(ctx context.Context, name Name) error {
	_, err := c.change(ctx, name, func(m *machine) error {
		if m.abort(name, byOperator); !m.forget(name) {
			return ErrFinishing
		}
		return nil
	})
	return err
}

// MakeRoom forgets some old ids of a namespace whose groups lack memory on this broker, and reports whether it has.
func (c *Coordinator) MakeRoom(ctx context.Context, namespace string) bool {
	partition, freed := PartitionOf(namespace), false
	if !c.partitions[partition].loaded.Load() {
		return false
	}
	_, _, err := c.step(ctx, partition, request{run: func(m *machine) error {
		freed = m.makeRoomForGroups(namespace)
		return nil
	}})
	return err == nil && freed
}

// Get returns the state of an id. It wakes no shard.
func (c *Coordinator) Get(ctx context.Context, name Name, guard Guard) (*State, error) {
	s, _, err := c.step(ctx, PartitionOf(name.Namespace), request{name: name, run: func(*machine) error { return nil }})
	switch {
	case err != nil:
		return nil, err
	case s == nil:
		return nil, errNoID(name)
	}
	return s, guard(s)
}

// List returns the states of a partition that have an unfinished transaction, or else all. It wakes no shard.
func (c *Coordinator) List(ctx context.Context, partition uint32, all bool) ([]*State, error) {
	var states []*State
	if _, _, err := c.step(ctx, partition, request{run: func(m *machine) error {
		states = m.unfinished()
		if all {
			states = slices.Collect(maps.Values(m.states))
		}
		return nil
	}}); err != nil {
		return nil, err
	}
	return states, nil
}

// Resolve returns the end marker for a transaction that is open in a shard, or nil if the shard is to wait.
func (c *Coordinator) Resolve(ctx context.Context, id meta.ShardID, begin participant.Marker) (*participant.Marker, error) {
	var end participant.Marker
	var ended bool
	if _, _, err := c.step(ctx, PartitionOf(id.Stream.Namespace), request{use: true, run: func(m *machine) error {
		end, ended = m.resolve(id, begin)
		return nil
	}}); err != nil || !ended {
		return nil, err
	}
	return &end, nil
}

// Abandon aborts the open transactions of a shard that may lose records.
func (c *Coordinator) Abandon(ctx context.Context, id meta.ShardID) error {
	_, _, err := c.step(ctx, PartitionOf(id.Stream.Namespace), request{run: func(m *machine) error {
		m.abandon(id)
		return nil
	}})
	return err
}

// Cut returns the clock up to which a snapshot is to hold a partition's commits. They have all reached their shards.
func (c *Coordinator) Cut(ctx context.Context, partition uint32, snapshot meta.SnapshotID) (entry.Stamp, error) {
	var fixed *cut
	if _, _, err := c.step(ctx, partition, request{
		run:  func(*machine) error { return nil },
		then: func() { fixed = c.partitions[partition].fixCut(snapshot) },
	}); err != nil {
		return entry.Stamp{}, fmt.Errorf("shard %d of the transactions' log: %w", partition, err)
	}
	<-fixed.ready
	return fixed.At, fixed.err
}
