package cluster

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/server"
)

// Binary returns the varve binary that all tests share. See [server.TestBinary].
func Binary(t testing.TB) string {
	t.Helper()
	path, err := server.TestBinary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// ForTest is [New] for a test. When the test ends, the cluster is closed. If the test has failed,
// the end of each broker's log is printed.
func ForTest(t testing.TB, s Setting) *Cluster {
	t.Helper()
	c, err := New(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("close the cluster: %v", err)
		}
		if !t.Failed() {
			return
		}
		for i, b := range c.Brokers {
			text, _ := os.ReadFile(b.Options.Log) // A broker that never ran has no log.
			lines := slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool {
				return strings.Contains(line, "part=etcd")
			})
			t.Logf("log of %s:\n%s", Name(i), strings.Join(lines[max(0, len(lines)-25):], "\n"))
		}
	})
	return c
}
