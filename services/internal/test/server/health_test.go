package server_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// awaitHealth waits until a broker reports the given counts, and checks that its metrics agree.
func awaitHealth(c *nodetest.Cluster, n *nodetest.Node, healthy, underReplicated, offline, unarchivable uint64) *sdk.ClusterHealth {
	c.T.Helper()
	client, want := n.SDK(), fmt.Sprint(healthy, underReplicated, offline, unarchivable)
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		h, err := client.ClusterHealth(c.Context())
		if err != nil {
			c.T.Fatal(err)
		}
		got := fmt.Sprint(h.GetHealthyShards(), h.GetUnderReplicatedShards(), h.GetOfflineShards(), h.GetUnarchivableShards())
		if got != want && time.Now().Before(end) {
			continue
		}
		if got != want {
			c.T.Fatalf("healthy, under-replicated, offline and unarchivable shards = %s, want %s: %v", got, want, h)
		}
		gauges := scrape(n)
		for name, want := range map[string]uint64{"varve_shards_under_replicated": underReplicated, "varve_shards_offline": offline, "varve_shards_unarchivable": unarchivable} {
			if got, ok := gauges[name]; !ok || got != float64(want) {
				c.T.Errorf("%s = %v (exported: %v), want %d", name, got, ok, want)
			}
		}
		return h
	}
}

// scrape returns the metrics of a broker after a new count of the shards.
func scrape(n *nodetest.Node) map[string]float64 {
	n.Scrape() // It does not wait for a count that waits for a silent broker.
	time.Sleep(3 * time.Second)
	return n.Scrape()
}

func readiness(c *nodetest.Cluster, n *nodetest.Node) (status int, text string) {
	c.T.Helper()
	response, body, err := n.Client.Do(c.Context(), http.MethodGet, "/readyz", nil, nil)
	if err != nil {
		c.T.Fatal(err)
	}
	return response.StatusCode, string(body)
}

func TestHealthFollowsBrokersDownAndUp(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		a := c.Nodes[0]
		for _, name := range []string{"n/one", "n/two"} {
			c.Append(c.Create(name, 1)[0], "x")
		}
		if h := awaitHealth(c, a, 2, 0, 0, 0); len(h.GetProblems())+len(h.GetShards()) > 0 {
			t.Errorf("a healthy cluster reports %v", h)
		}
		for _, n := range c.Nodes[1:] {
			n.Kill()
			c.Settle()
			if n == c.Nodes[1] {
				awaitHealth(c, a, 0, 2, 0, 0)
			}
		}
		h := awaitHealth(c, a, 0, 0, 2, 0)
		if len(h.GetProblems()) != 2 || len(h.GetShards()) != 2 || h.GetShards()[0].GetShard().GetStream() != "n/one" || len(h.GetShards()[0].GetReasons()) != 2 {
			t.Errorf("health = %v, want both brokers and both shards named", h)
		}
		for _, n := range c.Nodes[1:] {
			n.Start()
		}
		awaitHealth(c, a, 2, 0, 0, 0)
	})
}

func TestHealthDoesNotTrustASilentBroker(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("n/s", 1)[0]
		c.Append(id, "x")
		others := c.Leader(id).Others()
		others[0].Isolate() // it keeps its registration
		h := awaitHealth(c, others[1], 0, 1, 0, 0)
		if got := strings.Join(h.GetProblems(), "\n"); !strings.Contains(got, fmt.Sprintf("broker %s is registered but does not answer", others[0].ID)) {
			t.Errorf("problems = %q, want broker %s named", got, others[0].ID)
		}
	})
}

func TestHealthNamesUnarchivableShards(t *testing.T) {
	options := nodetest.Options{Brokers: 3, Flags: []string{"--segment-age=1s", "--shared-below=256KiB"}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		bad, good := c.Create("n/bad", 1)[0], c.Create("n/good", 1)[0]
		for _, n := range c.Nodes {
			n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/n/bad/", Times: -1, Before: bucket.ErrDenied})
		}
		c.Append(bad, strings.Repeat("x", 512<<10)) // It is too large for a shared object.
		c.Append(good, "x")
		time.Sleep(time.Minute)
		leader := c.Leader(bad)
		h := awaitHealth(c, leader.Others()[0], 1, 0, 0, 1)
		if got := h.GetShards()[0].GetShard().GetStream(); got != "n/bad" {
			t.Errorf("the unarchivable stream is %s, want n/bad", got)
		}
		if lag, gauge := h.GetArchiveLag().AsDuration(), scrape(leader)["varve_archive_lag_seconds"]; lag < 50*time.Second || gauge < 50 {
			t.Errorf("archive lag = %v, and %v s in the metrics; want about a minute", lag, gauge)
		}
		code, body := readiness(c, leader)
		if code != http.StatusOK || !strings.Contains(body, "warning: unarchivable shards on this broker: 1") {
			t.Errorf("/readyz = %d %q, want 200 with a warning: one bad stream must not take a broker out of service", code, body)
		}
		for _, n := range c.Nodes {
			n.Faults.Clear()
		}
		awaitHealth(c, leader, 2, 0, 0, 0)

		leader.Edge.Drain()
		if code, body := readiness(c, leader); code != http.StatusServiceUnavailable || !strings.Contains(body, "stopping") {
			t.Errorf("/readyz of a stopping broker = %d %q, want 503 with the reason", code, body)
		}
	})
}
