package recovery_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func wantUnrecorded(t *testing.T, status int, answer string) {
	t.Helper()
	if status != http.StatusServiceUnavailable || !strings.Contains(answer, "a restore could undo it") {
		t.Fatalf("the answer without the bucket is %d %s, want that the change is not recorded", status, answer)
	}
}

func TestAConfirmedTrimSucceedsOnlyOnceTheBucketHasIt(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("app/orders", 1)[0]
		c.Archive(id, "a", "b", "c")
		trim := func(request string) (int, string) { return c.Any().CallJSON("StreamService/Trim", request) }
		const confirmed = `{"stream": "app/orders", "before": 2, "confirm": true}`

		end := c.BucketOutage()
		if status, answer := trim(`{"stream": "app/orders", "before": 1}`); status != http.StatusOK {
			t.Errorf("the answer to an ordinary trim without the bucket is %d %s, want a success", status, answer)
		}
		for range 12 { // Also after the first calls of a series.
			status, answer := trim(confirmed)
			wantUnrecorded(t, status, answer)
		}
		// The command line repeats a trim without the confirmation, because the server has nothing left to ask.
		status, answer := trim(`{"stream": "app/orders", "before": 2}`)
		wantUnrecorded(t, status, answer)
		end()
		c.Eventually("the repeated trim succeeds", func() bool {
			status, _ := trim(confirmed)
			return status == http.StatusOK
		})
		c.Kill()
		restored, _ := c.Restored(c.Bucket, restore.Options{})
		restored.Holds(id, "c")
	})
}

func TestARevocationSucceedsOnlyOnceTheBucketHasIt(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Any()
		if status, answer := n.CallJSON("TokenService/CreateToken", `{"name": "app", "scopes": ["read:app/*"]}`); status != http.StatusOK {
			t.Fatalf("creating a token: %d %s", status, answer)
		}
		revoke := func() (int, string) { return n.CallJSON("TokenService/RevokeToken", `{"id": "app"}`) }

		end := c.BucketOutage()
		for range 2 {
			status, answer := revoke()
			wantUnrecorded(t, status, answer)
		}
		end()
		if status, answer := revoke(); status != http.StatusOK || !strings.Contains(answer, "root.app") {
			t.Errorf("the answer to the repetition is %d %s, want the result of the revocation", status, answer)
		}
		if status, answer := revoke(); status != http.StatusNotFound {
			t.Errorf("the answer after a success is %d %s, want that the token is not found", status, answer)
		}
	})
}
