package cli_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
)

// request sends one HTTP request. A header named Host replaces the request's host.
func request(t *testing.T, method, url string, body io.Reader, headers ...string) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, body)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	transport := new(http.Transport)
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode == http.StatusSwitchingProtocols {
		return response, ""
	}
	text, _ := io.ReadAll(response.Body)
	return response, string(text)
}

func TestWebPagesCannotUseALocalServer(t *testing.T) {
	t.Parallel()
	admin, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	s := dev(t, "--data", t.TempDir(), "--admin-listen", admin, "--allowed-origins", "https://app.example", "--allowed-hosts", "proxy.example")
	good(t, s.address, "kept\n", "append", "a/b")
	base, json := "http://"+s.address, []string{"Content-Type", "application/json"}
	upgrade := []string{"Connection", "Upgrade", "Upgrade", "varve-link/1", "Varve-Silence-Ms", "1000"}
	for _, route := range []struct {
		method, url string
		headers     []string
	}{
		{"POST", base + "/varve.v1.CatalogService/DeleteStream", json},
		{"OPTIONS", base + "/varve.v1.CatalogService/DeleteStream", []string{"Access-Control-Request-Method", "POST"}},
		{"POST", base + "/varve.v1.PeerService/Exchange", json},
		{"GET", base + "/varve.v1.StreamService/Read?encoding=json&message={}", nil},
		{"GET", base + "/link/append", upgrade},
		{"GET", base + "/streams/a/b", nil},
		{"GET", base + "/brokers", nil},
		{"GET", base + "/metrics", nil},
		{"GET", "http://" + admin + "/debug/pprof/cmdline", nil},
	} {
		rebound := []string{"Host", "page.example:4400", "Accept-Language", "en"}
		if route.method != "GET" {
			rebound = append(rebound, "Origin", "http://page.example:4400")
		}
		for _, page := range [][]string{{"Origin", "http://page.example"}, {"Origin", "null"}, rebound} {
			var body io.Reader
			if route.method == "POST" {
				body = strings.NewReader(`{"stream":"a/b"}`)
			}
			if r, text := request(t, route.method, route.url, body, append(page, route.headers...)...); r.StatusCode != http.StatusForbidden || !strings.Contains(text, "--allowed-") {
				t.Errorf("%s %s with %v: %s %q, want 403 with advice", route.method, route.url, page, r.Status, text)
			}
		}
	}
	r, text := request(t, "POST", base+"/varve.v1.StreamService/Read", strings.NewReader(`{"stream":"a/b","fromStart":true}`),
		append(json, "Origin", "https://app.example", "Host", "proxy.example")...)
	if h := r.Header; !strings.Contains(text, "a2VwdA==") || h.Get("Access-Control-Allow-Origin") != "https://app.example" || h.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("an allowed page got %q with headers %v, want the record, CORS and nosniff", text, h)
	}
}
