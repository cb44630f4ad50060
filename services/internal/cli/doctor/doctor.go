package doctor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/security/certs"
)

// Status is the outcome of a check.
type Status string

// The outcomes of a check.
const (
	OK      Status = "ok"
	Warning Status = "warning" // The server works, with a risk or a limit.
	Failed  Status = "failed"  // The server cannot start, or a part of it does not work.
)

// Finding is the result of one check.
type Finding struct {
	Check  string `json:"check"` // configuration, disk, bucket, server, peers or clock
	Status Status `json:"status"`
	Detail string `json:"detail"`
	Advice string `json:"advice,omitempty"` // what to do; empty if the status is OK
}

// Options say what to check. Config and Timeout are required.
type Options struct {
	Config *run.Config
	// Server has the addresses of a cluster that is expected to run. If it is empty, the server
	// at Config.Listen is examined if it runs.
	Server string
	// Client holds the token and the TLS settings for calls to the server.
	Client sdk.Options
	// Timeout bounds the checks of the bucket, those of the server, and those of each peer.
	Timeout time.Duration
	// Now is this machine's clock. Nil means time.Now.
	Now func() time.Time
}

// examination collects the findings of one run. Its methods are safe for concurrent use.
type examination struct {
	Options
	certs *certs.Source // nil without usable certificates

	mu       sync.Mutex
	findings []Finding
	clocks   map[string]time.Duration // how far this machine's clock is ahead of each other clock
}

// Run performs all checks and returns their findings, grouped by check. If the configuration is
// invalid, it returns only that finding.
func Run(ctx context.Context, o Options) []Finding {
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := o.Config.Validate(); err != nil {
		return []Finding{InvalidConfiguration(err)}
	}
	e := &examination{Options: o, clocks: map[string]time.Duration{}}
	e.checkConfiguration()
	e.checkCertificates()
	e.checkDisk()
	var network sync.WaitGroup
	network.Go(func() { e.checkBucket(ctx, e.checkServer(ctx)) })
	network.Go(func() { e.checkCatalogPeers(ctx) })
	network.Wait()
	e.checkClock()
	order := []string{"configuration", "disk", "bucket", "server", "peers", "clock"}
	slices.SortStableFunc(e.findings, func(a, b Finding) int { return slices.Index(order, a.Check) - slices.Index(order, b.Check) })
	return e.findings
}

// InvalidConfiguration returns the finding for an error in flags, environment or file.
func InvalidConfiguration(err error) Finding {
	return Finding{"configuration", Failed, err.Error(), "Correct the setting and run varve doctor again; the other checks depend on it."}
}

func (e *examination) add(check string, status Status, advice, format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.findings = append(e.findings, Finding{check, status, fmt.Sprintf(format, args...), advice})
}

func (e *examination) ok(check, format string, args ...any) { e.add(check, OK, "", format, args...) }
