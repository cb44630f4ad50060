package server_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// appendWithin appends one record through a broker, and gives up after a time.
func appendWithin(c *nodetest.Cluster, n *nodetest.Node, id meta.ShardID, value []byte, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(c.Context(), limit)
	defer cancel()
	_, err := n.Client.Streams.Append(ctx, &varvev1.AppendRequest{Stream: id.Stream.String(), Shard: &id.Shard, Records: []*varvev1.Record{{Value: value}}})
	return err
}

// staysHealthy asks for the status again and again while work runs, and for a second afterwards.
func staysHealthy(c *nodetest.Cluster, what string, work func()) {
	ctx, cancel := context.WithCancel(c.Context())
	client, done := c.Any().SDK(), make(chan struct{})
	go func() {
		defer close(done)
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			h, err := client.ClusterHealth(context.WithoutCancel(ctx))
			if err != nil || len(h.GetShards())+len(h.GetProblems()) > 0 {
				c.T.Errorf("health during %s = %v (error %v), want no unhealthy shard and no problem", what, h, err)
				return
			}
		}
	}()
	defer func() { <-done }()
	defer cancel()
	work()
	time.Sleep(time.Second)
}

func TestHealthIgnoresOrdinaryElections(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 4, Flags: []string{"--hibernate-after=1m", "--segment-age=5s"}}, func(t *testing.T, c *nodetest.Cluster) {
		c.Delay(5*time.Millisecond, 50*time.Millisecond)
		var ids []meta.ShardID
		appendToAll := func() {
			for _, id := range ids {
				c.Append(id, "x")
			}
		}
		staysHealthy(c, "first elections", func() {
			ids = c.Create("n/s", 4)
			appendToAll()
		})
		c.AwaitHibernation(ids...)
		staysHealthy(c, "wakes", appendToAll)
		staysHealthy(c, "planned moves", func() {
			drained := c.Leader(ids[0])
			if code, answer := drained.CallJSON("ClusterService/DrainBroker", fmt.Sprintf(`{"broker": %q}`, drained.ID)); code != http.StatusOK {
				t.Fatalf("drain = %d %s, want 200", code, answer)
			}
			c.Eventually("the broker holds no replica", func() bool {
				appendToAll()
				return drained.Broker.Condition().Shards == 0
			})
		})
	})
}

func TestHealthReportsAWakeThatDoesNotFinish(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		nodetest.Run(t, nodetest.Options{Brokers: brokers, Flags: []string{"--hibernate-after=1m", "--segment-age=5s"}}, func(t *testing.T, c *nodetest.Cluster) {
			id := c.Create("n/s", 1)[0]
			c.Append(id, "x")
			c.AwaitHibernation(id)
			for _, n := range c.Nodes {
				n.Restart(0) // This empties the caches.
			}
			end := c.BucketOutage()
			for began := time.Now(); time.Since(began) < 10*time.Second; time.Sleep(time.Second) {
				if appendWithin(c, c.Any(), id, []byte("y"), time.Second) == nil {
					t.Fatal("the shard woke without the bucket, want the append to fail")
				}
			}
			if h := c.Health(); h.GetOfflineShards() != 1 {
				t.Errorf("health with %d brokers = %v, want an offline shard", brokers, h)
			}
			end()
			c.AwaitHealthy()
		})
	}
}

func TestHealthReportsStalledDisks(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		nodetest.Run(t, nodetest.Options{Brokers: brokers}, func(t *testing.T, c *nodetest.Cluster) {
			ids := c.Create("n/s", 2)
			c.Fill(ids, 1)
			c.Delay(0, time.Minute)
			if appendWithin(c, c.Any(), ids[0], []byte("x"), 8*time.Second) == nil {
				t.Fatal("an append succeeded without a sync, want a timeout")
			}
			h := c.Health()
			if h.GetOfflineShards() != 2 || !hasProblem(h, "log_stalled") {
				t.Errorf("health with %d brokers = %v, want a stalled log, and the idle shard offline too", brokers, h)
			}
			if brokers > 1 && !strings.Contains(fmt.Sprint(h.GetShards()), "none was committed") {
				t.Errorf("shards = %v, want the leader to say that nothing commits", h.GetShards())
			}
			wantReadiness(c, http.StatusOK, "check the disk", c.Nodes...)
			c.Delay(0, 0)
			awaitHealth(c, c.Any(), 2, 0, 0, 0)
		})
	}
}

func TestHealthAnswersWhileABrokerHangs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Fill(c.Create("n/s", 3), 1)
		defer c.Nodes[2].Pause()()
		began := time.Now()
		h, err := c.Nodes[0].SDK().ClusterHealth(c.Context())
		c.Must(err)
		if took := time.Since(began); took > 3*time.Second || !hasProblem(h, "broker_unresponsive") {
			t.Errorf("health after %v = %v, want an unresponsive broker within 3s", took, h)
		}
	})
}

func TestHealthKeepsBrokersReadyWhenAllLackTheCatalog(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		end := c.CatalogOutage()
		time.Sleep(time.Minute)
		wantReadiness(c, http.StatusOK, "warning: the broker cannot reach the catalog", c.Nodes...)
		end()
		time.Sleep(time.Minute)

		alone := c.Nodes[0]
		defer alone.CutCatalog()()
		time.Sleep(time.Minute)
		wantReadiness(c, http.StatusServiceUnavailable, "cannot reach the catalog", alone)
		defer alone.Isolate()()
		time.Sleep(time.Minute)
		wantReadiness(c, http.StatusServiceUnavailable, "cannot reach the catalog", alone)
		wantReadiness(c, http.StatusOK, "ok", alone.Others()...)
	})
}

func wantReadiness(c *nodetest.Cluster, status int, text string, nodes ...*nodetest.Node) {
	c.T.Helper()
	for _, n := range nodes {
		if code, body := readiness(c, n); code != status || !strings.Contains(body, text) {
			c.T.Errorf("/readyz of %s = %d %q, want %d with %q", n.ID, code, body, status, text)
		}
	}
}

func hasProblem(h *varvev1.GetClusterHealthResponse, kind string) bool {
	for _, p := range h.GetProblemDetails() {
		if p.GetKind() == kind {
			return true
		}
	}
	return false
}
