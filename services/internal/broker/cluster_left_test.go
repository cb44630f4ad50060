package broker_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// gatedRows holds a transaction on a shard's row back, when it is told to.
type gatedRows struct {
	kvstore.KV
	next    chan struct{} // holds one token: the next one is held
	arrived chan struct{}
	release chan struct{}
}

func newGatedRows(kv kvstore.KV) *gatedRows {
	return &gatedRows{KV: kv, next: make(chan struct{}, 1), arrived: make(chan struct{}), release: make(chan struct{})}
}

func (g *gatedRows) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if slices.ContainsFunc(t.Then, func(o kvstore.Op) bool { return strings.HasPrefix(o.Key, "shards/") }) {
		select {
		case <-g.next:
			g.arrived <- struct{}{}
			<-g.release
		default:
		}
	}
	return g.KV.Commit(ctx, t)
}

// While the transaction that puts one broker in another's place is on its way, appends go
// on, and the newcomer reads its assignments again: they do not name it yet. It keeps its
// copy, which is counted on; the one that left loses its own soon after, though it knows
// of more commits than that transaction did.
//
// Rows: N4, E23, E33
func TestN4_CopiesThatComeAndLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gates := make([]*gatedRows, 4)
		c := nodetest.Start(t, nodetest.Options{Brokers: 4}.With(nodetest.WrapCatalog(func(n *nodetest.Node, kv kvstore.KV) kvstore.KV {
			gates[index(n)] = newGatedRows(kv)
			return gates[index(n)]
		})))
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		leader := c.Leader(id)
		row, err := leader.Catalog.Shard(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		var leaves, joins *nodetest.Node
		for _, n := range c.Nodes {
			if _, member := row.Member(n.ID); !member {
				joins = n
			} else if n != leader {
				leaves = n
			}
		}
		gone, _ := leaves.Broker.Identity()
		comes, _ := joins.Broker.Identity()
		members := append(slices.DeleteFunc(slices.Clone(row.Members), func(m meta.Member) bool { return m == gone }), comes)
		// As after an earlier change, the row says of all that there is that it is committed.
		d, err := leader.Broker.Describe(t.Context(), id)
		if err == nil {
			_, err = leader.Catalog.Shards().NoteCommitted(t.Context(), d.Row, d.Copy.Commit)
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)

		gate := gates[slices.Index(c.Nodes, leader)]
		gate.next <- struct{}{}
		moved := make(chan error, 1)
		go func() { moved <- leader.Broker.Move(c.Context(), id, members) }()
		<-gate.arrived
		time.Sleep(time.Second) // it knows of all commits now
		had := joins.Broker.Number(id)
		c.KV.DropWatches()
		time.Sleep(20 * time.Second)
		if now := joins.Broker.Number(id); now == 0 || now != had {
			t.Errorf("the newcomer's copy had number %d in its log, and has %d", had, now)
		}
		for _, v := range []string{"1", "2", "3"} {
			c.Nodes.Append(id, v)
		}
		gate.release <- struct{}{}
		if err := <-moved; err != nil {
			t.Fatal(err)
		}
		brokertest.Await(t, 20*time.Second, "the old replica to be dropped", func() bool {
			return leaves.Broker.Held(id.Stream) == nil
		})
		leaves.Kill()
		leader.Kill()
		want(t, c.Nodes.Read(id, 0), "0", "1", "2", "3")
	})
}

// A newcomer whose leader died before it was a member is left with a copy that no row will
// ever name: it goes as well.
func TestN4_ANewcomerThatNeverJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gates := make([]*gatedRows, 4)
		c := nodetest.Start(t, nodetest.Options{Brokers: 4}.With(nodetest.WrapCatalog(func(n *nodetest.Node, kv kvstore.KV) kvstore.KV {
			gates[index(n)] = newGatedRows(kv)
			return gates[index(n)]
		})))
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "0")
		leader := c.Leader(id)
		row, err := leader.Catalog.Shard(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		joins := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { _, member := row.Member(n.ID); return !member })]
		comes, _ := joins.Broker.Identity()
		gate := gates[slices.Index(c.Nodes, leader)]
		gate.next <- struct{}{}
		moved := make(chan error, 1)
		go func() { moved <- leader.Broker.Move(c.Context(), id, append(slices.Clone(row.Members), comes)) }()
		<-gate.arrived
		c.Nodes.Append(id, "1")
		next := c.Nodes.Without(leader, joins)[0]
		cut(c, leader, true)
		c.Lead(next, id)
		gate.release <- struct{}{}
		if err := <-moved; err == nil {
			t.Fatal("a leader that was replaced changed the members")
		}
		cut(c, leader, false)
		c.Nodes.Append(id, "2")
		brokertest.Await(t, 10*time.Minute, "the newcomer to drop its replica", func() bool {
			return joins.Broker.Held(id.Stream) == nil
		})
		want(t, c.Nodes.Read(id, 0), "0", "1", "2")
	})
}

// The row of a shard with one member was written by somebody else since its leader read it.
// The next change of members finds that out, and the one after it succeeds.
func TestE23_ARowThatMovedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alone := nodetest.StartNode(t, nodetest.Options{})
		id := alone.Create("logs/app")
		alone.Append(id, "0")
		row, err := alone.Catalog.Shard(t.Context(), id)
		if err == nil {
			_, err = alone.Catalog.Shards().NoteCommitted(t.Context(), row, 1)
		}
		if err != nil || len(row.Members) != 1 {
			t.Fatalf("%+v, %v", row, err)
		}
		for range 2 {
			alone.Cluster().NewNode().Start()
		}
		brokertest.Await(t, 15*time.Second, "three members, at the second try", func() bool {
			return len(state(t, alone, id).Members) == 3
		})
	})
}
