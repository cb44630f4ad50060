package feature_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAnHTTPProducerIsRememberedAfterThousandsOfOthers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("default/s", 1)[0]
		post := func(producer string, epoch, sequence, want int) {
			t.Helper()
			header := http.Header{
				"Content-Type": {"application/octet-stream"},
				"Producer-Id":  {producer}, "Producer-Epoch": {fmt.Sprint(epoch)}, "Producer-Seq": {fmt.Sprint(sequence)},
			}
			response, body, err := c.Any().Client.Do(t.Context(), http.MethodPost, "/v1/stream/default/s", header, []byte("x"))
			c.Must(err)
			if response.StatusCode != want {
				t.Fatalf("producer %s, epoch %d, sequence %d: status %d (%s), want %d", producer, epoch, sequence, response.StatusCode, body, want)
			}
		}
		post("retried", 0, 0, http.StatusOK)
		post("fenced", 3, 0, http.StatusOK)
		const others = 2100
		for i := range others {
			post(fmt.Sprint("other-", i), 0, 0, http.StatusOK)
		}
		check := func() {
			t.Helper()
			post("retried", 0, 0, http.StatusNoContent)
			post("fenced", 2, 0, http.StatusForbidden)
		}
		check()
		idleUntilHibernation(c, id) // The shard then begins with the state that it has archived.
		check()
		post("retried", 0, 1, http.StatusOK)
		post("fenced", 4, 0, http.StatusOK)
		if got, want := len(c.Read(id, 0)), others+4; got != want {
			t.Errorf("the stream has %d records, want %d", got, want)
		}
	})
}
