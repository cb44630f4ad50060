//go:build web && system

package web

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// conformanceTests is the number of tests in the pinned suite outside forks and subscriptions.
const conformanceTests = 250

// TestHTTPConformance runs the suite of the Durable Streams protocol.
func TestHTTPConformance(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			t.Parallel()
			// One test sends a CORS request that names this origin.
			c := startCluster(t, clusterOptions{size: size, flags: []string{"--allowed-origins", "https://example.com"}})
			p, report := newProject(t, "http"), filepath.Join(t.TempDir(), "report.json")
			run(t, p.node(t, c, p.program("vitest"), "run", "--reporter=default", "--reporter=json", "--outputFile.json="+report))
			if passed := countPassed(t, report); passed != conformanceTests {
				t.Errorf("%d conformance tests passed, want %d", passed, conformanceTests)
			}
		})
	}
}

// countPassed reads a report of Vitest, in which only forks and subscriptions may be left out.
func countPassed(t *testing.T, path string) (passed int) {
	t.Helper()
	var report struct {
		TestResults []struct {
			AssertionResults []struct{ FullName, Status string }
		}
	}
	text, err := os.ReadFile(path)
	check(t, err)
	check(t, json.Unmarshal(text, &report))
	for _, file := range report.TestResults {
		for _, test := range file.AssertionResults {
			name := strings.TrimSpace(test.FullName)
			if test.Status == "passed" {
				passed++
			} else if !strings.HasPrefix(name, "Fork - ") && !strings.HasPrefix(name, "Reserved subscription APIs") {
				t.Errorf("%s: %s", name, test.Status)
			}
		}
	}
	return passed
}

// TestHTTPClient uses the protocol's own JavaScript client, with TLS and tokens.
func TestHTTPClient(t *testing.T) {
	t.Parallel()
	c := startCluster(t, clusterOptions{size: 3, secure: true})
	run(t, newProject(t, "http").node(t, c, "client.js"))
}

// TestHTTPEventSource follows streams in Chromium. The script kills one broker.
func TestHTTPEventSource(t *testing.T) {
	t.Parallel()
	c := startCluster(t, clusterOptions{size: 3, flags: []string{"--allowed-origins=localhost"}})
	run(t, newProject(t, "http").node(t, c, "eventsource.js"))
}
