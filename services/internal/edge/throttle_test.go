package edge_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The server's own limit is far longer than the producers' timeout.
func TestThrottledProducersHearTheReasonBeforeTheirTimeout(t *testing.T) {
	for name, o := range map[string]sdk.ProducerOptions{"idempotent": {}, "not idempotent": {NotIdempotent: true}} {
		t.Run(name, func(t *testing.T) {
			w := start(t, settings{node: servicetest.Options{FileSize: 256 << 10, Budget: 4 << 20}})
			w.make("a/refused", 1)
			w.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/a/refused/", Times: -1, Before: bucket.ErrDenied})
			c, err := sdk.Dial(w.url)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = c.Close() }()
			o.DeliveryTimeout = 4 * time.Second
			p := c.Producer("a/refused", o)
			for err == nil {
				_, err = p.Append(w.Context(), sdk.Record{Value: bytes.Repeat([]byte("x"), 64<<10)})
			}
			if !errors.Is(err, sdk.ErrThrottled) || !strings.Contains(err.Error(), "its share of the log") {
				t.Errorf("append = %v, want a throttle that gives the reason", err)
			}
		})
	}
}
