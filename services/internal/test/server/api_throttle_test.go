package server_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The server's own limit is far longer than the producers' timeout.
func TestThrottledProducersHearTheReasonBeforeTheirTimeout(t *testing.T) {
	for name, o := range map[string]sdk.ProducerOptions{"idempotent": {}, "not idempotent": {NotIdempotent: true}} {
		t.Run(name, func(t *testing.T) {
			options := nodetest.Options{Flags: []string{"--wal-budget=64MiB"}}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				c.Create("a/refused", 1)
				c.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/a/refused/", Times: -1, Before: bucket.ErrDenied})
				o.DeliveryTimeout = 4 * time.Second
				p := c.SDK(sdk.Options{}).Producer("a/refused", o)
				var err error
				for err == nil {
					_, err = p.Append(c.Context(), sdk.Record{Value: bytes.Repeat([]byte("x"), 64<<10)})
				}
				if !errors.Is(err, sdk.ErrThrottled) || !strings.Contains(err.Error(), "its share of the log") {
					t.Errorf("append = %v, want a throttle that gives the reason", err)
				}
			})
		})
	}
}
