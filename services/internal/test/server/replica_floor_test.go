package server_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// floorCluster has the steps that the tests of the least number of replicas share.
type floorCluster struct{ *nodetest.Cluster }

func runFloor(t *testing.T, brokers int, test func(*testing.T, floorCluster)) {
	t.Helper()
	nodetest.Run(t, nodetest.Options{Brokers: brokers}, func(t *testing.T, c *nodetest.Cluster) { test(t, floorCluster{c}) })
}

func (c floorCluster) stop(nodes ...*nodetest.Node) {
	c.T.Helper()
	for _, n := range nodes {
		if err := n.Stop(); err != nil {
			c.T.Fatalf("stopping broker %s: %v", n.ID, err)
		}
	}
	c.Settle()
}

func (c floorCluster) restartWith(n *nodetest.Node, flags ...string) {
	c.T.Helper()
	c.stop(n)
	n.Flags = append(n.Flags, flags...)
	n.Start()
	c.Settle()
}

func (c floorCluster) members(id meta.ShardID) int {
	c.T.Helper()
	row, err := c.Any().Catalog.Shard(c.Context(), id)
	if err != nil {
		c.T.Fatal(err)
	}
	return len(row.Members)
}

func (c floorCluster) drain(n *nodetest.Node) error {
	_, err := c.Any().Client.Cluster.DrainBroker(c.Context(), &varvev1.DrainBrokerRequest{Broker: string(n.ID)})
	return err
}

func (c floorCluster) health() *varvev1.GetClusterHealthResponse {
	c.T.Helper()
	health, err := c.Any().SDK().ClusterHealth(c.Context())
	if err != nil {
		c.T.Fatal(err)
	}
	return health
}

// wantRefusal checks the reason of an error, and that it names the way to lower the number of replicas.
func (c floorCluster) wantRefusal(err error, reason varvev1.Reason) {
	c.T.Helper()
	if message := nodetest.Refused(c.T, err, reason).GetMessage(); !strings.Contains(message, "--replicas") {
		c.T.Errorf("the refusal is %q, want one that names --replicas", message)
	}
}

func (c floorCluster) wantNoAppend(id meta.ShardID) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
	defer cancel()
	_, err := c.Any().Client.Streams.Append(ctx, &varvev1.AppendRequest{Stream: id.Stream.String(), Records: []*varvev1.Record{{Value: []byte("refused")}}})
	c.wantRefusal(err, varvev1.Reason_REASON_NO_QUORUM)
	if n := c.members(id); n != 0 {
		c.T.Errorf("shard %s has %d replicas, want none", id, n)
	}
}

func TestD14_ADrainInAnOutageIsRefused(t *testing.T) {
	runFloor(t, 3, func(t *testing.T, c floorCluster) {
		c.stop(c.Nodes[2])
		id := c.Create("app/s", 1)[0]
		c.Append(id, "first")
		c.wantRefusal(c.drain(c.Nodes[1]), varvev1.Reason_REASON_INVALID_ARGUMENT)

		health := c.health()
		tooFew := func(p *varvev1.Problem) bool { return p.GetKind() == string(problem.TooFewBrokers) }
		if health.GetUnderReplicatedShards() != 1 || !slices.ContainsFunc(health.GetProblemDetails(), tooFew) {
			t.Errorf("the health is {%v}, want one under-replicated shard and too few brokers", health)
		}
		c.Start()
		c.Eventually("the shard has three replicas", func() bool { return c.members(id) == 3 })
		if err := c.drain(c.Nodes[1]); err != nil {
			t.Errorf("with all brokers running, the drain fails: %v", err)
		}
	})
}

func TestD14_ADrainWaitsIfAnOutageFollows(t *testing.T) {
	runFloor(t, 3, func(t *testing.T, c floorCluster) {
		drained := c.Nodes[1]
		if err := c.drain(drained); err != nil {
			t.Fatal(err)
		}
		c.stop(c.Nodes[2])
		id := c.Create("app/s", 1)[0]
		c.Append(id, "first")
		c.Advance(2 * time.Minute)
		if n := c.members(id); n != 2 {
			t.Fatalf("the shard has %d replicas, want 2", n)
		}
		list, err := c.Any().SDK().Brokers(c.Context(), string(drained.ID))
		if err != nil || list[0].GetStuck() != 1 {
			t.Errorf("the draining broker is %v (error %v), want one replica that cannot move", list, err)
		}
	})
}

func TestD14_AMoveKeepsAMajority(t *testing.T) {
	runFloor(t, 3, func(t *testing.T, c floorCluster) {
		c.stop(c.Nodes[2])
		id := c.Create("app/s", 1)[0]
		c.Append(id, "first")
		leader := c.Leader(id)
		for _, only := range []string{"a", "b"} {
			_, err := leader.Client.Cluster.MoveShard(c.Context(), &varvev1.MoveShardRequest{Stream: "app/s", Brokers: []string{only}})
			c.wantRefusal(err, varvev1.Reason_REASON_INVALID_ARGUMENT)
		}
		// The leader also checks a change that did not come through the API.
		self, _ := leader.Broker.Identity()
		if err := leader.Broker.Move(c.Context(), id, []meta.Member{self}); err == nil {
			t.Error("the leader has removed the only other replica")
		}
		c.Append(id, "second")
		if n := c.members(id); n != 2 {
			t.Errorf("the shard has %d replicas, want 2", n)
		}
	})
}

func TestD14_OneOfThreeBrokersFormsAndWakesNothing(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=1m", "--segment-age=5s"}}, func(t *testing.T, cluster *nodetest.Cluster) {
		c := floorCluster{cluster}
		asleep := c.Create("app/asleep", 1)[0]
		c.Append(asleep, "first")
		c.AwaitHibernation(asleep)
		c.stop(c.Nodes[1:]...)
		c.restartWith(c.Nodes[0]) // This process has never seen the other brokers.
		created := c.Create("app/new", 1)[0]
		c.wantNoAppend(asleep)
		c.wantNoAppend(created)

		c.restartWith(c.Nodes[0], "--replicas=1")
		c.Append(created, "first")
		c.Append(asleep, "second")
		if got, want := c.Read(asleep, 0), []string{"first", "second"}; !slices.Equal(got, want) {
			t.Errorf("the shard has %q, want %q", got, want)
		}
	})
}

func TestD14_AClusterGrowsToThreeBrokersAndShrinksToOne(t *testing.T) {
	runFloor(t, 1, func(t *testing.T, c floorCluster) {
		id := c.Create("app/s", 1)[0]
		c.Append(id, "first")
		c.NewNode()
		c.NewNode()
		c.Start()
		c.Eventually("the shard has three replicas", func() bool { return c.members(id) == 3 })
		if err := c.drain(c.Nodes[2]); err != nil {
			t.Fatal(err)
		}
		c.wantRefusal(c.drain(c.Nodes[1]), varvev1.Reason_REASON_INVALID_ARGUMENT)

		for _, n := range c.Nodes {
			c.restartWith(n, "--replicas=1")
		}
		for _, n := range c.Nodes[1:] {
			if err := c.drain(n); err != nil {
				t.Fatal(err)
			}
			c.Eventually("the drained broker is empty", func() bool {
				list, err := c.Any().SDK().Brokers(c.Context(), string(n.ID))
				if err != nil || list[0].GetStuck() > 0 {
					t.Fatalf("the draining broker is %v (error %v), want no replica that cannot move", list, err)
				}
				return list[0].GetHolds() == 0
			})
			c.stop(n)
		}
		c.Append(id, "second")
		if health := c.health(); health.GetHealthyShards() != 1 || len(health.GetProblems()) > 0 {
			t.Errorf("the health is {%v}, want one healthy shard and no problem", health)
		}
	})
}

func TestD14_ARestoredClusterCountsOnlyItsOwnBrokers(t *testing.T) {
	runFloor(t, 3, func(t *testing.T, old floorCluster) {
		old.Archive(old.Create("app/s", 1)[0], "first")
		old.Settle()
		old.Kill()
		old.Advance(time.Hour)

		c := nodetest.New(t, nodetest.Options{Bucket: old.Bucket})
		if _, err := c.Restore(restore.Options{}); err != nil {
			t.Fatal(err)
		}
		c.Start()
		id := c.Shard("app/s", 0)
		c.Append(id, "second")
		if got, want := c.Read(id, 0), []string{"first", "second"}; !slices.Equal(got, want) {
			t.Errorf("the restored shard has %q, want %q", got, want)
		}
	})
}

func TestAKafkaTopicNeedsABrokerForEachReplica(t *testing.T) {
	factor := func(name string, n int16) kmsg.CreateTopicsRequestTopic {
		return kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: n}
	}
	assigned := kmsg.CreateTopicsRequestTopic{
		Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2}}},
	}
	for _, test := range []struct {
		name    string
		cluster nodetest.Options
		down    int
		topic   kmsg.CreateTopicsRequestTopic
		want    int16
	}{
		{name: "three on one broker", topic: factor("t", 3), want: kafka.CodeInvalidReplicationFactor},
		{name: "two assigned on one broker", topic: assigned, want: kafka.CodeInvalidReplicationFactor},
		{name: "a topic that exists", topic: factor("exists", 3), want: kafka.CodeTopicAlreadyExists},
		{name: "a development server", cluster: nodetest.Options{Flags: []string{"--development"}}, topic: factor("t", 3)},
		{name: "four on three brokers", cluster: nodetest.Options{Brokers: 3}, topic: factor("t", 4), want: kafka.CodeInvalidReplicationFactor},
		{name: "three while one of three brokers is down", cluster: nodetest.Options{Brokers: 3}, down: 1, topic: factor("t", 3)},
	} {
		t.Run(test.name, func(t *testing.T) {
			nodetest.Run(t, test.cluster, func(t *testing.T, c *nodetest.Cluster) {
				c.Create("default/exists", 1)
				floorCluster{c}.stop(c.Nodes[:test.down]...)
				request := &kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{test.topic}}
				response, err := c.Any().DialKafka().Do(request)
				if err != nil {
					t.Fatal(err)
				}
				if got := response.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; got != test.want {
					t.Errorf("CreateTopics returns the code %d, want %d", got, test.want)
				}
				_, err = c.Any().Catalog.Stream(c.Context(), meta.StreamName{Namespace: "default", Name: "t"})
				if created := err == nil; created != (test.want == 0) {
					t.Errorf("the topic was created: %t, want %t", created, test.want == 0)
				}
			})
		})
	}
}
