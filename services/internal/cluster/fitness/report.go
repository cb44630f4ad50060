package fitness

import (
	"time"

	"github.com/varve-io/varve/meta"
)

// Part is something that a broker needs for its work.
type Part string

// The parts.
const (
	Disk    Part = "disk"
	Network Part = "network"
	Bucket  Part = "bucket"
	Catalog Part = "catalog"
)

const (
	// probeTimeout is the time after which a probe has failed.
	probeTimeout = 4 * time.Second
	// failAfter is how long a part may fail before it is at fault. One lost probe is not enough for that.
	failAfter = 6 * time.Second
	// freshFor is how long a success or a report counts. It is below failAfter, so that a success from
	// before a shared outage does not count against the first broker that notices the outage.
	freshFor = 5 * time.Second
	// window is the number of probes by which slowness is judged.
	window = 4
)

// slowFrom returns the duration below which no probe of the part is slow, however fast other brokers are.
func (p Part) slowFrom() time.Duration {
	if p == Bucket || p == Catalog {
		return time.Second
	}
	return 300 * time.Millisecond
}

// Condition is what a broker has measured of one part. The zero value means that nothing was measured lately.
type Condition struct {
	// Failing is how long nothing has succeeded, from the start of the first attempt that failed or is overdue.
	Failing time.Duration `json:"failing,omitempty"`
	// Working is the time since the last failure. It is zero unless a probe has succeeded lately.
	Working time.Duration `json:"working,omitempty"`
	// Measured says that there is a full window of recent probes. Fastest and Slowest are the extremes so far.
	Measured bool          `json:"measured,omitempty"`
	Fastest  time.Duration `json:"fastest,omitempty"`
	Slowest  time.Duration `json:"slowest,omitempty"`
	// Troubled says that the last probe failed or was slow. It asks the other brokers to probe the same part.
	Troubled bool `json:"troubled,omitempty"`
	// Error is that of the last probe. It is empty if the part does not answer at all.
	Error string `json:"error,omitempty"`
}

// fails reports whether the part has failed for long enough to act.
func (c Condition) fails() bool { return c.Failing >= failAfter }

// succeeds reports whether the part can testify against another broker's. After a shared outage, the
// others get as much time to notice its end as it takes to fail.
func (c Condition) succeeds() bool { return c.Working >= failAfter }

// Link is what a broker has measured of its way to another broker.
type Link struct {
	// Condition is that of the probes, each of which opens a new connection.
	Condition
	// Connected says that the connection for replication is open, and Disconnected how long it has not been.
	Connected    bool          `json:"connected,omitempty"`
	Disconnected time.Duration `json:"disconnected,omitempty"`
}

func (l Link) broken() bool   { return l.Failing > 0 || l.Disconnected > 0 }
func (l Link) fails() bool    { return l.Condition.fails() || l.Disconnected >= failAfter }
func (l Link) succeeds() bool { return l.Condition.succeeds() && l.Connected }

// Report is a broker's answer to a probe. Later releases may add fields and parts.
type Report struct {
	Broker meta.BrokerID          `json:"broker"`
	Boot   meta.BootNonce         `json:"boot"`
	Parts  map[Part]Condition     `json:"parts,omitempty"`
	Links  map[meta.BrokerID]Link `json:"links,omitempty"`
	// Scheduling is the longest time that a goroutine has lately waited for a processor. Slowness that
	// it explains comes from load, and would move with the load.
	Scheduling time.Duration `json:"scheduling,omitempty"`
	// Verdict is the stored one, for a broker that cannot read the catalog.
	Verdict Verdict `json:"verdict,omitempty"`
	// Unregistered are the reports of brokers that have lost their registration. The controller may not reach them.
	Unregistered []Report `json:"unregistered,omitempty"`
}
