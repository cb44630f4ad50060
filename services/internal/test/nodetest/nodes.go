package nodetest

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
)

// Nodes are one or more brokers of a cluster. Its methods call them below the API, as those of [Node]
// do, but follow a shard's leader among them and repeat a call until the leader answers.
type Nodes []*Node

// Without returns the other brokers.
func (ns Nodes) Without(excluded ...*Node) Nodes {
	return slices.DeleteFunc(slices.Clone(ns), func(n *Node) bool { return slices.Contains(excluded, n) })
}

// From returns the same brokers in an order that asks another one first.
func (ns Nodes) From(first int) Nodes {
	first %= len(ns)
	return slices.Concat(ns[first:], ns[:first])
}

// Do calls f with one broker after another, until it succeeds, fails for good, or ctx ends.
// Any goroutine may call it.
func (ns Nodes) Do(ctx context.Context, f func(*broker.Broker) error) error {
	err := meta.Errorf(meta.ErrUnavailable, "no broker is running")
	for turn := 0; ; turn++ {
		if b := ns[turn%len(ns)].Live(); b != nil {
			err = ns.followLeader(b, f)
			if !isTemporary(err) {
				return err
			}
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// followLeader calls f with a broker, and then with those that the errors name as the leader.
func (ns Nodes) followLeader(b *broker.Broker, f func(*broker.Broker) error) error {
	const maxRedirects = 3
	err := f(b)
	for range maxRedirects {
		redirect, ok := errors.AsType[*meta.NotLeader](err)
		if !ok {
			return err
		}
		leader := ns.live(redirect.Leader)
		if leader == nil {
			return err
		}
		err = f(leader)
	}
	return err
}

func (ns Nodes) live(id meta.BrokerID) *broker.Broker {
	for _, n := range ns {
		if n.ID == id {
			return n.Live()
		}
	}
	return nil
}

// isTemporary reports whether another broker, or the same one later, may not return the error.
func isTemporary(err error) bool {
	if err == nil {
		return false
	}
	_, redirected := errors.AsType[*meta.NotLeader](err)
	return redirected || errors.Is(err, meta.ErrUnavailable) || broker.Waits(err)
}

// Send appends a batch, and sends it again if its outcome is unknown. Without a producer, the batch
// may therefore be stored twice.
func (ns Nodes) Send(ctx context.Context, id meta.ShardID, a broker.Append) (result broker.Result, err error) {
	err = ns.Do(ctx, func(b *broker.Broker) (err error) {
		attempt := a
		attempt.Batch = slices.Clone(a.Batch)
		result, err = SendTo(ctx, b, id, attempt)
		return err
	})
	return result, err
}

// Append appends values as one batch, exactly once.
func (ns Nodes) Append(id meta.ShardID, values ...string) broker.Result {
	ns[0].cluster.T.Helper()
	return ns.append(id, replica.Quorum, values)
}

// Archive is Append that waits until the bucket has the records.
func (ns Nodes) Archive(id meta.ShardID, values ...string) broker.Result {
	ns[0].cluster.T.Helper()
	return ns.append(id, replica.Archive, values)
}

func (ns Nodes) append(id meta.ShardID, level replica.Level, values []string) broker.Result {
	c := ns[0].cluster
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	// Each batch has a producer of its own, far from the ids that tests choose.
	producer := batch.Producer{ID: 1<<40 + c.producers.Add(1)}
	result, err := ns.Send(ctx, id, broker.Append{Batch: Batch(producer, values...), Level: level})
	if err != nil {
		c.T.Fatalf("appending %.20q to shard %s: %v", values, id, err)
	}
	return result
}

// Read returns the values from an offset to the tail.
func (ns Nodes) Read(id meta.ShardID, from meta.Offset) (values []string) {
	c := ns[0].cluster
	c.T.Helper()
	ctx := c.Context()
	err := ns.Do(ctx, func(b *broker.Broker) (err error) {
		values, err = ReadFrom(ctx, b, id, from)
		return err
	})
	if err != nil {
		c.T.Fatalf("reading shard %s from offset %d: %v", id, from, err)
	}
	return values
}
