package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestOneBrokerWithFewerReplicasWeakensNoShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		mistaken := c.Nodes[0]
		mistaken.Flags = append(mistaken.Flags, "--replicas=1")
		mistaken.Restart(time.Second)
		c.CreateNamespace("app")
		for i := range 6 {
			id := c.Create(fmt.Sprint("app/s", i), 1)[0]
			c.Append(id, "a")
			row, err := mistaken.Catalog.Shard(c.Context(), id)
			c.Must(err)
			if len(row.Members) != 3 {
				t.Errorf("shard %s has %d members, want 3", id, len(row.Members))
			}
		}
		names := func(notice string) bool { return strings.Contains(notice, "broker a: its --replicas 1") }
		if notices := c.Health().GetNotices(); !slices.ContainsFunc(notices, names) {
			t.Errorf("the notices are %q, want one about the --replicas of broker a", notices)
		}

		for _, n := range mistaken.Others() {
			c.Must(n.Stop())
		}
		c.Advance(time.Minute)
		if notice := mistaken.Broker.ReplicasNotice(); !strings.Contains(notice, "broker b was last started with 3") {
			t.Errorf("the notice is %q, want one that names the stopped broker b", notice)
		}
		if got := mistaken.Broker.MinReplicas(); got != 2 {
			t.Errorf("the least number of replicas is %d while the other brokers are down, want 2", got)
		}
		for _, n := range mistaken.Others() {
			n.Flags = append(n.Flags, "--replicas=1")
			n.Start()
		}
		c.Eventually("the lower value applies once all brokers have it", func() bool { return mistaken.Broker.Replicas() == 1 })
	})
}
