package cli_test

import (
	"net/http"
	"strings"
	"testing"
)

func TestDevServesTheConsoleWithoutATokenAndItsDataOnlyWithOne(t *testing.T) {
	t.Parallel()
	s := dev(t, "--data", t.TempDir(), "--auth")
	url := strings.TrimSpace(s.says("The web console is at "))
	if want := "http://" + s.address + "/"; url != want {
		t.Fatalf("URL of the console = %q, want %q", url, want)
	}
	r, text := request(t, "GET", url, nil)
	if policy := r.Header.Values("Content-Security-Policy"); r.StatusCode != http.StatusOK || len(policy) != 1 || !strings.Contains(policy[0], "script-src 'self'") {
		t.Errorf("GET /: %s with the policy %q and the body %q, want the page with its own policy only", r.Status, policy, text)
	}
	if r, _ := request(t, "GET", url, nil, "Origin", "https://page.example"); r.StatusCode != http.StatusForbidden {
		t.Errorf("GET / from another origin: %s, want 403", r.Status)
	}
	r, _ = request(t, "POST", url+"varve.v1.StatsService/ListStreamStats", strings.NewReader("{}"),
		"Content-Type", "application/json", "Origin", strings.TrimSuffix(url, "/"))
	if r.StatusCode != http.StatusUnauthorized {
		t.Errorf("a call of the console without a token: %s, want 401", r.Status)
	}
}

func TestDevTrustsPagesOnLocalhost(t *testing.T) {
	t.Parallel()
	s := dev(t, "--data", t.TempDir())
	if r, text := request(t, "GET", "http://"+s.address+"/healthz", nil, "Origin", "http://localhost:3000"); r.StatusCode != http.StatusOK {
		t.Errorf("a request of a page on localhost: %s %q, want 200", r.Status, text)
	}
}
