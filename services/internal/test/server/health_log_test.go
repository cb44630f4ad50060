package server_test

import (
	"crypto/rand"
	"math"
	"net/http"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestHealthPredictsHowLongTheLogLasts(t *testing.T) {
	for _, test := range []struct {
		name                     string
		brokers, size, perSecond int
		leastShare               float64 // Of the real time, which the forecast must reach.
	}{
		{"one broker", 1, 100_000, 5, 0.85},
		{"three brokers", 3, 100_000, 5, 0.85},
		{"large batches", 3, 800_000, 1, 0.65}, // The log does not count on the last batch of each file.
		{"padded batches", 1, 10_000, 50, 0.75},
	} {
		t.Run(test.name, func(t *testing.T) {
			options := nodetest.Options{Brokers: test.brokers, Flags: []string{"--wal-budget=64MiB"}}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				n, ids, value, sent := c.Nodes[0], c.Create("n/s", 3), make([]byte, test.size), 0
				_, _ = rand.Read(value)
				if got := n.Scrape()["varve_wal_time_to_full_seconds"]; !math.IsInf(got, 1) {
					t.Errorf("the forecast of an idle log = %v, want infinity", got)
				}
				appendForASecond := func() error {
					for range test.perSecond {
						sent++
						if err := appendWithin(c, n, ids[sent%len(ids)], value, 10*time.Second); err != nil {
							return err
						}
						time.Sleep(time.Second / time.Duration(test.perSecond))
					}
					return nil
				}
				for range 60 {
					c.Must(appendForASecond())
					if problems := c.Health().GetProblems(); len(problems) > 0 {
						t.Fatalf("problems with a working bucket = %q, want none", problems)
					}
				}
				// The forecast is up to a second old, so it would miss an upload that ends just before the outage.
				end := c.BucketOutage()
				for range 2 {
					c.Must(appendForASecond())
				}
				forecast := c.Health().GetLogForecast().GetTimeToFull().AsDuration().Seconds()
				if gauge := n.Scrape()["varve_wal_time_to_full_seconds"]; math.Abs(gauge-forecast) > forecast/10 {
					t.Errorf("the metric says %.0fs, want about the %.0fs of the status", gauge, forecast)
				}

				var lasted, warned float64
				for appendForASecond() == nil {
					lasted++
					if len(c.Health().GetProblems()) > 0 && n.Scrape()["varve_wal_used_ratio"] >= 0.75 {
						warned++
					}
				}
				t.Logf("forecast %.0fs, lasted %.0fs, the last %.0fs with a warning", forecast, lasted, warned)
				if forecast < test.leastShare*lasted || forecast > 1.1*lasted {
					t.Errorf("the forecast was %.0fs, want %.2f to 1.1 times the real %.0fs", forecast, test.leastShare, lasted)
				}
				if warned < lasted/8 {
					t.Errorf("status and metric warned for %.0fs, want at least an eighth of %.0fs", warned, lasted)
				}
				if h := c.Health(); h.GetOfflineShards() == 0 || h.GetHealthyShards() > 0 || !hasProblem(h, "log_full") {
					t.Errorf("health = %v, want a full log and offline shards", h)
				}
				wantReadiness(c, http.StatusOK, "warning: ", c.Nodes...)
				end()
				awaitHealth(c, n, 3, 0, 0, 0)
			})
		})
	}
}
