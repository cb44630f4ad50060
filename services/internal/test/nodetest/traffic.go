package nodetest

import (
	"sync"

	"github.com/varve-io/varve/tiering/bucket"
)

// Traffic counts requests to a bucket with latency.
type Traffic struct {
	Requests int
	// RoundTrips is the length of the longest chain of requests in which each began after the previous one had ended.
	RoundTrips int
}

type trafficMeter struct {
	mu    sync.Mutex
	total Traffic
}

func (m *trafficMeter) read() Traffic {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.total
}

func (m *trafficMeter) begin() (end func()) {
	place := m.read().RoundTrips + 1
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.total = Traffic{m.total.Requests + 1, max(m.total.RoundTrips, place)}
	}
}

// Measure returns the requests that ended during a call, including those of background jobs.
func (c *Cluster) Measure(call func()) Traffic {
	before := c.traffic.read()
	call()
	after := c.traffic.read()
	return Traffic{after.Requests - before.Requests, after.RoundTrips - before.RoundTrips}
}

// Remote returns a bucket as a command reaches it: with the cluster's latency, and counted by [Cluster.Measure].
func (c *Cluster) Remote(b bucket.Bucket) bucket.Bucket { return c.slow(b) }
