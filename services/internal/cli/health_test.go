package cli_test

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"
)

// awaitPage repeats a GET until it answers with a status and a text, and returns the body.
func awaitPage(t *testing.T, url string, status int, text string) string {
	t.Helper()
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		var code int
		var body []byte
		r, err := client.Get(url)
		if err == nil {
			code = r.StatusCode
			body, err = io.ReadAll(r.Body)
			_ = r.Body.Close()
		}
		if code == status && strings.Contains(string(body), text) {
			return string(body)
		}
		if time.Now().After(end) {
			t.Fatalf("GET %s = %d %q (error %v), want %d with %q", url, code, body, err, status, text)
		}
	}
}

func TestHealthOfRealBrokers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	page := func(i int, path string) string { return "http://" + c.servers[i].address + path }
	good(t, c.all, "x\n", "append", "logs/app")
	c.until("1 healthy, 0 under-replicated, 0 offline, 0 unarchivable", "cluster", "status", "--check")
	awaitPage(t, page(0, "/readyz"), http.StatusOK, "ok\n")
	metrics := awaitPage(t, page(0, "/metrics"), http.StatusOK, "varve_shards_offline 0\n")
	has(t, metrics, "varve_ready 1\n", "varve_catalog_has_leader 1\n", "varve_catalog_size_bytes ", "varve_catalog_quota_bytes ", "varve_archive_lag_seconds ")
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (\w+_total) (\w+)$`).FindAllStringSubmatch(metrics, -1) {
		if m[2] != "counter" {
			t.Errorf("metric %s is a %s, want a counter", m[1], m[2])
		}
	}

	c.kill(2)
	has(t, c.until("broker-3 is down", "cluster", "status"), "logs/app 0 is under-replicated", "replica on broker-3")
	refuses(t, c.all, "1 under-replicated", "cluster", "status", "--check")
	refuses(t, c.all, "1 under-replicated", "cluster", "status", "--check", "--json")
	awaitPage(t, page(0, "/metrics"), http.StatusOK, "varve_shards_under_replicated 1\n")

	c.kill(1)
	awaitPage(t, page(0, "/readyz"), http.StatusServiceUnavailable, "the catalog has no leader")
	has(t, awaitPage(t, page(0, "/metrics"), http.StatusOK, "varve_shards_offline 1\n"), "varve_catalog_has_leader 0\n", "varve_ready 0\n")

	// A broker that starts alone cannot finish its start, and says so.
	c.kill(0)
	c.servers[0].Start()
	awaitPage(t, page(0, "/readyz"), http.StatusServiceUnavailable, "starting: waiting for the catalog")
}
