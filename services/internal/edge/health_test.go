package edge_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/edge"
	"github.com/varve-io/varve/services/internal/health"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// awaitHealth waits until a broker reports the given counts, and checks that its metrics agree.
func (c *cluster) awaitHealth(n *servicetest.Node, healthy, underReplicated, offline, unarchivable uint64) *sdk.ClusterHealth {
	c.t.Helper()
	client, want := c.dial(string(n.ID)), fmt.Sprint(healthy, underReplicated, offline, unarchivable)
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		h, err := client.ClusterHealth(n.Context())
		if err != nil {
			c.t.Fatal(err)
		}
		got := fmt.Sprint(h.GetHealthyShards(), h.GetUnderReplicatedShards(), h.GetOfflineShards(), h.GetUnarchivableShards())
		if got != want && time.Now().Before(end) {
			continue
		}
		if got != want {
			c.t.Fatalf("healthy, under-replicated, offline and unarchivable shards = %s, want %s: %v", got, want, h)
		}
		gauges := c.scrape(n)
		for name, want := range map[string]uint64{"varve_shards_under_replicated": underReplicated, "varve_shards_offline": offline, "varve_shards_unarchivable": unarchivable} {
			if got, ok := gauges[name]; !ok || got != float64(want) {
				c.t.Errorf("%s = %v (exported: %v), want %d", name, got, ok, want)
			}
		}
		return h
	}
}

// scrape returns the health metrics of a broker.
func (c *cluster) scrape(n *servicetest.Node) map[string]float64 {
	c.t.Helper()
	metrics, registry := health.NewMetrics(c.edges[n].api.Monitor()), prometheus.NewRegistry()
	registry.MustRegister(metrics)
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	go func() { _ = metrics.Run(ctx) }()
	synctest.Wait()
	gauges := map[string]float64{}
	for range 2 { // the first scrape does not wait for a count that waits for a silent broker
		families, err := registry.Gather()
		if err != nil {
			c.t.Fatal(err)
		}
		for _, f := range families {
			gauges[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
		}
		time.Sleep(2 * time.Second)
	}
	return gauges
}

func TestHealthFollowsBrokersDownAndUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		a := c.Nodes[0]
		for _, name := range []string{"n/one", "n/two"} {
			c.Append(a.Create(name), "x")
		}
		if h := c.awaitHealth(a, 2, 0, 0, 0); len(h.GetProblems())+len(h.GetShards()) > 0 {
			t.Errorf("a healthy cluster reports %v", h)
		}
		for _, n := range c.Nodes[1:] {
			c.hangUp(n)
			n.Kill()
			time.Sleep(10 * time.Second)
			if n == c.Nodes[1] {
				c.awaitHealth(a, 0, 2, 0, 0)
			}
		}
		h := c.awaitHealth(a, 0, 0, 2, 0)
		if len(h.GetProblems()) != 2 || len(h.GetShards()) != 2 || h.GetShards()[0].GetShard().GetStream() != "n/one" || len(h.GetShards()[0].GetReasons()) != 2 {
			t.Errorf("health = %v, want both brokers and both shards named", h)
		}
		for _, n := range c.Nodes[1:] {
			n.Restart(nil)
			c.open(n)
		}
		c.awaitHealth(a, 2, 0, 0, 0)
	})
}

func TestHealthDoesNotTrustASilentBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		id := c.Nodes[0].Create("n/s")
		c.Append(id, "x")
		others := c.Without(c.Leader(id)).Nodes
		c.hangUp(others[0]) // it keeps its registration
		h := c.awaitHealth(others[1], 0, 1, 0, 0)
		if got := strings.Join(h.GetProblems(), "\n"); !strings.Contains(got, fmt.Sprintf("broker %s is registered but does not answer", others[0].ID)) {
			t.Errorf("problems = %q, want broker %s named", got, others[0].ID)
		}
	})
}

func TestHealthNamesUnarchivableShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		config := catalog.StreamConfig{SegmentAge: time.Second}
		bad, good := c.Nodes[0].CreateWith("n/bad", config), c.Nodes[0].CreateWith("n/good", config)
		for _, n := range c.Nodes {
			n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/n/bad/", Times: -1, Before: bucket.ErrDenied})
		}
		c.Append(bad, "x")
		c.Append(good, "x")
		time.Sleep(time.Minute)
		leader := c.Leader(bad)
		h := c.awaitHealth(c.Without(leader).Nodes[0], 1, 0, 0, 1)
		if got := h.GetShards()[0].GetShard().GetStream(); got != "n/bad" {
			t.Errorf("the unarchivable stream is %s, want n/bad", got)
		}
		if lag, gauge := h.GetArchiveLag().AsDuration(), c.scrape(leader)["varve_archive_lag_seconds"]; lag < 50*time.Second || gauge < 50 {
			t.Errorf("archive lag = %v, and %v s in the metrics; want about a minute", lag, gauge)
		}
		code, body := serve(c.edges[leader].edge.Handler(), http.MethodGet, "/readyz")
		if code != http.StatusOK || !strings.Contains(body, "warning: unarchivable shards on this broker: 1") {
			t.Errorf("/readyz = %d %q, want 200 with a warning: one bad stream must not take a broker out of service", code, body)
		}
		for _, n := range c.Nodes {
			n.Faults.Clear()
		}
		c.awaitHealth(leader, 2, 0, 0, 0)

		c.edges[leader].edge.Drain()
		if code, body := serve(c.edges[leader].edge.Handler(), http.MethodGet, "/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(body, "stopping") {
			t.Errorf("/readyz of a stopping broker = %d %q, want 503 with the reason", code, body)
		}
	})
}

func serve(h http.Handler, method, path string) (int, string) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
	r.Header.Set("Content-Type", "application/json")
	h.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func TestAStartingServerAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		says := func(text string) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(text)) })
		}
		s := edge.NewStartup(says("metrics"))
		s.Step("waiting for the catalog")
		const call = "/varve.v1.StreamService/Append"
		for _, path := range []string{"/healthz", "/readyz", call} {
			if code, body := serve(s, http.MethodPost, path); code != http.StatusServiceUnavailable || !strings.Contains(body, "waiting for the catalog") {
				t.Errorf("%s = %d %q, want 503 with the step", path, code, body)
			}
		}
		if _, body := serve(s, http.MethodGet, "/metrics"); body != "metrics" {
			t.Errorf("/metrics = %q, want the metrics", body)
		}
		time.AfterFunc(time.Second, func() { s.Finish(says("served")) })
		if _, body := serve(s, http.MethodPost, call); body != "served" {
			t.Errorf("a call shortly before the end of the start = %q, want it served", body)
		}
	})
}
