package recovery_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Unlike Kafka's producers, those of Go and HTTP can report a loss and continue.
func TestProducersAreToldOnceOfWhatARestoreLost(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		var current atomic.Pointer[nodetest.Cluster]
		current.Store(c)
		client := c.SDK(sdk.Options{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return current.Load().Dial(ctx, network, address)
		}})
		id, producer := c.Create("t/s", 1)[0], client.Producer("t/s")
		send := func(value, epoch, sequence string, want error, status int) {
			t.Helper()
			if _, err := producer.Append(c.Context(), sdk.Record{Value: []byte(value)}); !errors.Is(err, want) {
				t.Fatalf("append of %q: error = %v, want %v", value, err, want)
			}
			h := http.Header{"Content-Type": {"application/octet-stream"}, "Producer-Id": {"p"}, "Producer-Epoch": {epoch}, "Producer-Seq": {sequence}}
			r, body, err := c.Any().Client.Do(c.Context(), http.MethodPost, "/v1/stream/t/s", h, []byte(value))
			c.Must(err)
			if r.StatusCode != status {
				t.Fatalf("POST of %q = %d %s, want %d", value, r.StatusCode, body, status)
			}
		}
		send("kept", "0", "0", nil, http.StatusOK)
		snapshot := c.Snapshot()
		send("lost", "0", "1", nil, http.StatusOK)
		c.Kill()
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: snapshot})
		current.Store(c)
		send("refused", "0", "2", sdk.ErrSequenceGap, http.StatusConflict)
		send("later", "1", "0", nil, http.StatusOK)
		c.Holds(id, "kept", "kept", "later", "later")
	})
}
