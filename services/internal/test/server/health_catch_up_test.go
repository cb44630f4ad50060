package server_test

import (
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestTheStartupProbeWaitsForReplicasForALimitedTime(t *testing.T) {
	admin := func(n *nodetest.Node) string {
		host, _, _ := net.SplitHostPort(n.Address)
		return host + ":4401"
	}
	o := nodetest.Options{Brokers: 3, Tune: func(n *nodetest.Node, o *node.Options) { o.Config.Admin = admin(n) }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		a, b := c.Nodes[0], c.Nodes[1]
		passes := func(limit string) bool {
			response, err := b.Client.HTTP1.Get("http://" + admin(b) + "/healthz?catch-up=" + limit)
			c.Must(err)
			_, _ = io.Copy(io.Discard, response.Body)
			c.Must(response.Body.Close())
			return response.StatusCode == http.StatusOK
		}
		id := c.LedBy(a, "n/s")
		c.Must(b.Stop())
		c.Append(id, "missed")
		heal := c.Cut(a, b)
		b.Start()
		if passes("1m") || !passes("") {
			t.Error("the probe does not wait for a replica that its leader cannot reach, or liveness does")
		}
		c.Advance(time.Minute)
		if !passes("1m") {
			t.Error("the probe still fails after its limit")
		}
		heal()
		c.Nodes[2].Kill()
		c.Eventually("the probe passes while another broker is down", func() bool { return passes("24h") })
	})
}
