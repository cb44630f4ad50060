package server_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// percentHeap stands for the heap of one broker, since all brokers of a test share the real one.
type percentHeap struct{ atomic.Int64 }

func (h *percentHeap) Usage() (used, limit int64) { return h.Load(), 100 }
func (*percentHeap) Remeasure(time.Duration)      {}

func TestABrokerThatIsShortOfMemoryRefusesOnlyNewWork(t *testing.T) {
	var heap percentHeap
	tune := func(_ *nodetest.Node, o *node.Options) { o.TuneBroker = func(b *broker.Options) { b.Heap = &heap } }
	nodetest.Run(t, nodetest.Options{Brokers: 1, Flags: []string{"--auto-create"}, Tune: tune}, func(t *testing.T, c *nodetest.Cluster) {
		fill := func(percent int64) {
			heap.Store(percent)
			c.Advance(time.Second)
		}
		expect := func(want int, method, path string, ttl ...string) string {
			t.Helper()
			header := http.Header{"Content-Type": {"text/plain"}, "Stream-Ttl": ttl}
			response, body, err := c.Any().Client.Do(c.Context(), method, "/v1/stream/app/"+path, header, []byte("record"))
			c.Must(err)
			if response.StatusCode != want {
				t.Fatalf("%s %s at %d%%: %s %s, want %d", method, path, heap.Load(), response.Status, body, want)
			}
			return string(body)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		follow := func() *atomic.Int64 {
			seen, client := new(atomic.Int64), c.Any().SDK()
			go func() {
				for _, err := range client.Read(ctx, "app/busy", sdk.FromStart(), sdk.Follow()) {
					if err == nil {
						seen.Add(1)
					}
				}
			}()
			return seen
		}
		for _, name := range []string{"busy", "idle", "woken", "deleted"} {
			expect(http.StatusCreated, "PUT", name)
		}
		expect(http.StatusCreated, "PUT", "expiring", "300")
		expiring, running := c.Shard("app/expiring", 0), follow()

		fill(80)
		began := time.Now()
		expect(http.StatusCreated, "PUT", "slow")
		if took := time.Since(began); took < 100*time.Millisecond {
			t.Errorf("a creation took %v of simulated time, want it to be delayed", took)
		}
		if problems := c.Health().GetProblems(); !slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, "--memory-limit") }) {
			t.Errorf("the problems are %q, want one that names --memory-limit", problems)
		}

		fill(85)
		expect(http.StatusTooManyRequests, "PUT", "new")
		expect(http.StatusOK, "PUT", "busy")
		c.Within(time.Minute, "all unused shards hibernate", func() bool { return c.Any().Broker.Condition().Shards == 1 })
		expect(http.StatusNoContent, "POST", "woken")

		fill(90)
		expect(http.StatusTooManyRequests, "POST", "idle")
		if events := expect(http.StatusOK, "GET", "busy?offset=-1&live=sse"); !strings.Contains(events, "memory limit") {
			t.Errorf("a new SSE reader got %q, want to be told to try again", events)
		}
		expect(http.StatusNoContent, "DELETE", "deleted")
		c.Within(20*time.Minute, "a stream expires", func() bool {
			_, err := c.Any().Catalog.Stream(t.Context(), expiring.Stream)
			return err != nil
		})
		late := follow()
		expect(http.StatusNoContent, "POST", "busy")
		c.Advance(3 * time.Second)
		if running.Load() != 2 || late.Load() != 0 {
			t.Errorf("the running reader has %d records and a new one %d, want 2 and 0", running.Load(), late.Load())
		}
		if m := c.Any().Scrape(); m["varve_memory_used_ratio"] != 0.9 || m["varve_memory_refusals_total"] < 4 {
			t.Errorf("the ratio is %v after %v refusals, want 0.9 after 4 or more", m["varve_memory_used_ratio"], m["varve_memory_refusals_total"])
		}

		fill(50)
		c.Eventually("the refused reader gets its records", func() bool { return late.Load() == 2 })
		expect(http.StatusCreated, "PUT", "new")
		expect(http.StatusNoContent, "POST", "idle")
		c.AwaitHealthy()
	})
}
