package feature_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestDelayBeyondTheRetentionNeedsAQueueThatKeepsItsJobs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		w := &feedWorld{Cluster: c}
		streams := expiringStreams()
		streams["time of expiry"].ExpireTime.Seconds += time.Now().Unix()
		streams["retention"] = &varvev1.CreateStreamRequest{Settings: forAMinute()}
		for limit, request := range streams {
			request.Stream = "n/" + limit[:3]
			request.Shards = 2
			c.CreateWith(request)
			q := c.Any().SDK().Queue(request.Stream, "workers")
			w.Must(errorOf(q.Configure(c.Context(), sdk.QueueSettings{ExpireJobs: true})))
			nodetest.Refused(t, errorOf(w.appendWith(request.Stream, sdk.Delay(time.Hour))), varvev1.Reason_REASON_INVALID_ARGUMENT)
			w.Must(errorOf(w.appendWith(request.Stream, sdk.Delay(time.Second))))

			w.Must(errorOf(q.Configure(c.Context(), sdk.QueueSettings{KeepJobs: true})))
			w.Must(errorOf(w.appendWith(request.Stream, sdk.Delay(time.Hour))))
		}
	})
}
