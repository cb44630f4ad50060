package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// follower is a running broker that holds the shard and does not lead it.
func follower(t *testing.T, c *nodetest.Cluster, id meta.ShardID) *nodetest.Node {
	t.Helper()
	leader := c.Leader(id)
	for _, n := range c.Nodes {
		if n != leader && n.Broker != nil {
			return n
		}
	}
	t.Fatal("nobody follows")
	return nil
}

// mustSendTo has a cluster store a batch of a producer.
func mustSendTo(t *testing.T, c *nodetest.Cluster, id meta.ShardID, b []byte) (r broker.Result) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), nodetest.Patience)
	defer cancel()
	r, err := c.Nodes.Send(ctx, id, broker.Append{Batch: b})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// cut takes a node's connections to all others away, or gives them back.
func cut(c *nodetest.Cluster, n *nodetest.Node, away bool) {
	if away {
		n.Isolate()
		return
	}
	for _, other := range n.Others() {
		c.Heal(n, other)
	}
}

// A stream that lived in every way, was deleted while all or some brokers ran, and created
// again begins anew, whoever is asked and whoever leads it.
//
// Rows: N1, N6, N8, B33, B38
func TestN1_RecreatedOnThreeBrokers(t *testing.T) {
	for _, archived := range []bool{false, true} {
		for _, away := range []string{"nobody", "the leader", "a follower"} {
			t.Run(fmt.Sprintf("archived %t, %s was away", archived, away), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { recreatedOnThree(t, archived, away) })
			})
		}
	}
}

func recreatedOnThree(t *testing.T, archived bool, away string) {
	c := trio(t, nodetest.Options{})
	old := c.Nodes[0].Create("logs/app")
	p := producer(5)
	first := p.next("old 0", "old 1")
	mustSendTo(t, c, old, first)
	must(t, c.Nodes, func(ctx context.Context, b *broker.Broker) error {
		_, err := b.Fence(ctx, old, "mine", false)
		return err
	})
	if archived {
		c.Nodes.Archive(old, "old 2")
	}
	want(t, c.Nodes.Read(old, 0)[:2], "old 0", "old 1")
	c.Nodes.Append(old, "old 3")
	must(t, c.Nodes, func(ctx context.Context, b *broker.Broker) error {
		_, err := b.Trim(ctx, old, 1)
		return err
	})

	var sleeper *nodetest.Node
	switch away {
	case "the leader":
		sleeper = c.Leader(old)
	case "a follower":
		sleeper = follower(t, c, old)
	}
	awake := c.Nodes
	if sleeper != nil {
		sleeper.Kill()
		awake = c.Nodes.Without(sleeper)
	}
	awake[0].Delete(old)
	id := awake[1].Create("logs/app")
	if sleeper != nil {
		awake.Append(id, "new 0")
		sleeper.Start()
	} else {
		c.Nodes.Append(id, "new 0")
	}
	time.Sleep(10 * time.Second)

	want(t, c.Nodes.Read(id, 0), "new 0")
	// No token is asked for, nor is the producer's first batch a duplicate.
	if r := mustSendTo(t, c, id, first); r.Duplicate || r.First != 1 {
		t.Errorf("the producer's first batch: %+v", r)
	}
	c.Nodes.Archive(id, "new 3")
	for _, n := range c.Nodes {
		if _, err := n.TryRead(c.Context(), old, 0); !errors.Is(err, meta.ErrDeleted) {
			t.Errorf("node %s reads the old stream: %v", n.ID, err)
		}
		if held := n.Broker.Held(id.Stream); len(held) != 1 || held[0] != id {
			t.Errorf("node %s holds %v", n.ID, held)
		}
		if tail := heldIn(n, old); tail > 0 {
			t.Errorf("node %s has %d bytes of the old stream", n.ID, tail)
		}
	}
	for range c.Nodes { // each leads it once
		want(t, c.Nodes.Read(id, 0), "new 0", "old 0", "old 1", "new 3")
		n := c.Leader(id)
		n.Kill()
		want(t, c.Nodes.Read(id, 0), "new 0", "old 0", "old 1", "new 3")
		n.Start()
		brokertest.AwaitReplicas(c, 10*time.Second, id)
	}
}

// slept has a follower sleep through a delete and a recreate, and reports what it has of
// the old stream afterwards.
func slept(t *testing.T, o nodetest.Options, twins broker.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		var mutations broker.Twins
		c := trio(t, o, nodetest.TuneBroker(func(o *broker.Options) { o.Twins = mutations }))
		old := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(old, "old")
		n := follower(t, c, old)
		disk := n.Disk.KillClone()
		n.Kill()
		rest := c.Nodes.Without(n)
		rest[0].Delete(old)
		id := rest[0].Create("logs/app")
		rest.Append(id, "new")
		mutations = twins
		cut(c, n, true) // so that nobody else tells it
		n.StartOn(disk)
		synctest.Wait() // what it forgets is on its way into the log
		if held := n.Broker.Held(id.Stream); held != nil || heldIn(n, old) > 0 {
			err = fmt.Errorf("it begins with %v, and %d bytes of the old stream", held, heldIn(n, old))
			return
		}
		cut(c, n, false)
		brokertest.AwaitReplicas(c, 10*time.Second, id)
		rest[0].Kill() // the one that slept is needed now
		c.Nodes.Append(id, "newer")
		want(t, c.Nodes.Read(id, 0), "new", "newer")
	})
	return err
}

func TestN6_AFollowerSleepsThroughARecreate(t *testing.T) {
	if err := slept(t, nodetest.Options{}, broker.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return slept(t, nodetest.Options{}, broker.Twins{OpenFirst: true}) })
}

// told has others delete a stream, and reports what its holders have of it then. The one
// that was a follower must take the first epoch of the next stream of that name.
func told(t *testing.T, twins catalog.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Tune: brokertest.MutatedCatalog(twins)})
		old := c.Nodes[0].Create("logs/app")
		for range 3 {
			c.Nodes.Append(old, "old")
			lost := c.Leader(old)
			lost.Kill()
			c.Nodes.Append(old, "old") // in a later epoch
			lost.Start()
			time.Sleep(5 * time.Second)
		}
		c.Nodes[0].Delete(old)
		time.Sleep(time.Second)
		for _, n := range c.Nodes {
			stops["killed"](n)
			n.Start()
		}
		time.Sleep(10 * time.Minute) // in which all is read again that concerns them
		for _, n := range c.Nodes {
			if held := n.Broker.Held(old.Stream); held != nil {
				err = fmt.Errorf("node %s holds %v", n.ID, held)
			}
		}
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "new")
		row, failed := c.Nodes[0].Catalog.Shard(t.Context(), id)
		if failed != nil || row.Epoch != 1 || len(row.Members) != 3 {
			t.Errorf("row %+v, %v: want the first epoch of the new stream", row, failed)
		}
		follower(t, c, id).Kill() // the other one has to follow that epoch
		c.Nodes.Append(id, "newer")
		want(t, c.Nodes.Read(id, 0), "new", "newer")
	})
	return err
}

func TestN8_EveryHolderIsTold(t *testing.T) {
	if err := told(t, catalog.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return told(t, catalog.Twins{DropSilently: true}) })
}

// equalEpochs recreates a stream whose holder can't be told so, and reports whether that
// one's copy of the old stream, which is in an equal epoch, is taken for one of the new.
func equalEpochs(t *testing.T, twins replica.Twins) (err error) {
	synctest.Test(t, func(t *testing.T) {
		var away atomic.Bool
		c := trio(t, nodetest.Options{Tune: brokertest.Mutated(broker.Twins{Cores: twins})}, nodetest.WrapCatalog(func(n *nodetest.Node, kv kvstore.KV) kvstore.KV {
			if index(n) == 2 {
				return cutKV{deafKV{kv}, &away}
			}
			return kv
		}))
		a, b, deaf := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		ledByA := func() (id meta.ShardID) {
			for {
				id = a.Create("logs/app")
				_, _ = a.Broker.Lead(c.Context(), id) // or whoever is to
				if row, failed := a.Catalog.Shard(c.Context(), id); failed != nil {
					t.Fatal(failed)
				} else if row.Leader.Broker == a.ID {
					return id
				}
				a.Delete(id)
				time.Sleep(time.Millisecond)
			}
		}
		old := ledByA()
		c.Nodes.Append(old, "old")
		time.Sleep(time.Second)
		had := heldIn(deaf, old)
		away.Store(true)
		a.Delete(old)
		cut(c, b, true)
		id := ledByA()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		r, failed := a.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.Producer{ID: 5}, "new")})
		if failed == nil {
			err = fmt.Errorf("acknowledged with the old stream's copy: %+v", r)
			return
		}
		if held := deaf.Broker.Held(id.Stream); heldIn(deaf, old) != had || len(held) != 1 || held[0] != old {
			t.Errorf("it holds %v, %d bytes of the old stream, %d before", held, heldIn(deaf, old), had)
		}
		away.Store(false)
		c.Nodes.Append(id, "newer") // with the copy that begins now
		got := c.Nodes.Read(id, 0)
		if got[len(got)-1] != "newer" || slices.Contains(got, "old") {
			t.Errorf("the new stream reads %q", got)
		}
	})
	return err
}

// Rows: N10, N11
func TestN10_N11_ACopyOfTheOldStreamDoesNotCount(t *testing.T) {
	if err := equalEpochs(t, replica.Twins{}); err != nil {
		t.Fatal(err)
	}
	caughtInSomeRun(t, func() error { return equalEpochs(t, replica.Twins{MatchByName: true}) })
}
