package server_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// otherBrokers returns the names of all brokers but one, in order.
func otherBrokers(n *nodetest.Node) (names []string) {
	for _, other := range n.Others() {
		names = append(names, string(other.ID))
	}
	return names
}

// wantRedirect asks a broker once to move a shard to all other brokers. It must name the new leader.
func wantRedirect(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, id meta.ShardID) {
	t.Helper()
	request := &varvev1.MoveShardRequest{Stream: id.Stream.String(), Brokers: otherBrokers(n)}
	_, err := n.Client.Cluster.MoveShard(c.Context(), request)
	if nodetest.Detail(err).GetNotLeader().GetLeader() != string(c.Leader(id).ID) {
		t.Fatalf("MoveShard at broker %s: error = %v, want a redirect to the new leader", n.ID, err)
	}
}

// moveOff asks a broker to move a shard to all other brokers, and checks the members in the catalog.
func moveOff(t *testing.T, n *nodetest.Node, id meta.ShardID) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	want := otherBrokers(n)
	if _, err := n.SDK().MoveShard(ctx, sdk.Shard{Stream: id.Stream.String()}, want); err != nil {
		t.Fatalf("moving the shard to %v: %v", want, err)
	}
	row, err := n.Catalog.Shard(ctx, id)
	named := func(m meta.Member, name string) bool { return string(m.Broker) == name }
	if err != nil || !slices.EqualFunc(row.Members, want, named) {
		t.Fatalf("members = %v (error %v), want %v", row.Members, err, want)
	}
}

func TestMoveRepeatedAtTheFormerLeaderIsRedirected(t *testing.T) {
	// With late watches, the leader's replica still serves after it has handed the shard over.
	late := func(n *nodetest.Node, o *node.Options) { nodetest.LateWatches(n.ID, "", time.Second)(n, o) }
	nodetest.Run(t, nodetest.Options{Brokers: 4, Tune: late}, func(t *testing.T, c *nodetest.Cluster) {
		c.Eventually("the brokers know each other", func() bool {
			return !slices.ContainsFunc(c.Nodes, func(n *nodetest.Node) bool { return len(n.Broker.Registry().All()) < 4 })
		})
		id := c.Create("logs/app", 1)[0]
		c.Append(id, "first")
		c.Settle()
		former := c.Leader(id)
		wantRedirect(t, c, former, id) // It adds the new member and hands over.
		wantRedirect(t, c, former, id)
		moveOff(t, former, id)
	})
}

func TestMoveOffARestartedLeader(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--replicas=2"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("logs/app", 1)[0]
		c.Append(id, "first")
		leader := c.Leader(id)
		// The first half of the move adds the new member.
		if _, err := leader.SDK().MoveShard(c.Context(), sdk.Shard{Stream: "logs/app"}, []string{"a", "b", "c"}); err != nil {
			t.Fatal(err)
		}
		leader.Kill()
		c.Start()
		wantRedirect(t, c, leader, id)
		moveOff(t, leader, id)
	})
}
