package sdk

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

// maxMessage bounds what is received in one message: a page of records, decoded.
const maxMessage = 32 << 20

// target says where requests go.
type target struct {
	base  string // URL of the server
	relay string // id of the broker that the server passes them on to; empty: none
}

// endpoint is the services at one target.
type endpoint struct {
	target
	client  *Client
	relays  atomic.Bool          // the server's last response named its cluster, so it can relay
	proxied atomic.Pointer[bool] // See noteProxy; nil while it is unknown.
	heard   atomic.Int64         // when it last responded, in ns since 1970
	plain   connect.HTTPClient   // for requests that are no calls
	trunk   *trunk               // may be nil
	streams varvev1connect.StreamServiceClient
	follows varvev1connect.StreamServiceClient
	appends varvev1connect.StreamServiceClient
	scans   varvev1connect.StreamServiceClient
	catalog varvev1connect.CatalogServiceClient
	cluster varvev1connect.ClusterServiceClient
	groups  varvev1connect.GroupServiceClient
	queues  varvev1connect.QueueServiceClient
	jobs    varvev1connect.JobServiceClient
	feeds   varvev1connect.FeedServiceClient
	pushes  varvev1connect.PushServiceClient
	health  varvev1connect.HealthServiceClient
	stats   varvev1connect.StatsServiceClient
	growth  varvev1connect.GrowthServiceClient
	closing varvev1connect.ClosingServiceClient
	whole   varvev1connect.WholeStreamServiceClient
	usage   varvev1connect.UsageServiceClient
	quotas  varvev1connect.QuotaServiceClient
	tables  varvev1connect.TableServiceClient

	transactions varvev1connect.TransactionServiceClient

	backup   varvev1connect.BackupServiceClient
	recovery varvev1connect.RecoveryServiceClient
	tokens   varvev1connect.TokenServiceClient

	backlog  varvev1connect.BacklogServiceClient
	patterns varvev1connect.FeedPatternServiceClient
	prefixes varvev1connect.PrefixServiceClient
	listings varvev1connect.ListingServiceClient

	consumers  varvev1connect.ConsumerServiceClient
	background varvev1connect.BackgroundServiceClient
	migration  varvev1connect.MigrationServiceClient

	mu     sync.Mutex
	probed *probe // the newest one
}

// at returns the services of a target.
func (c *Client) at(to target) *endpoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.endpoints[to]; e != nil {
		return e
	}
	// Batches are compressed once, by the producer; gzip would cost twenty times
	// the CPU of all the rest.
	o := append([]connect.ClientOption{
		connect.WithAcceptCompression("gzip", nil, nil),
		connect.WithCodec(pageCodec{&c.buffers}),
		connect.WithReadMaxBytes(maxMessage),
	}, c.options.Connect...)
	e := &endpoint{target: to, client: c}
	calls := e.noteProxy(c.http.calls.Do)
	e.plain = routed{e, c.http.scans.Do}
	e.streams = varvev1connect.NewStreamServiceClient(calls, to.base, o...)
	e.follows = varvev1connect.NewStreamServiceClient(routed{e, c.http.follows.Do}, to.base, o...)
	e.appends = varvev1connect.NewStreamServiceClient(routed{e, c.http.appends.Do}, to.base, o...)
	e.scans = varvev1connect.NewStreamServiceClient(e.plain, to.base, o...)
	e.catalog = varvev1connect.NewCatalogServiceClient(calls, to.base, o...)
	e.cluster = varvev1connect.NewClusterServiceClient(calls, to.base, o...)
	e.groups = varvev1connect.NewGroupServiceClient(calls, to.base, o...)
	e.quotas = varvev1connect.NewQuotaServiceClient(calls, to.base, o...)
	e.consumers = varvev1connect.NewConsumerServiceClient(calls, to.base, o...)
	e.queues = varvev1connect.NewQueueServiceClient(calls, to.base, o...)
	e.jobs = varvev1connect.NewJobServiceClient(calls, to.base, o...)
	e.feeds = varvev1connect.NewFeedServiceClient(calls, to.base, o...)
	e.backlog = varvev1connect.NewBacklogServiceClient(calls, to.base, o...)
	e.patterns = varvev1connect.NewFeedPatternServiceClient(calls, to.base, o...)
	e.listings = varvev1connect.NewListingServiceClient(calls, to.base, o...)
	e.prefixes = varvev1connect.NewPrefixServiceClient(calls, to.base, o...)
	e.pushes = varvev1connect.NewPushServiceClient(calls, to.base, o...)
	e.stats = varvev1connect.NewStatsServiceClient(calls, to.base, o...)
	e.growth = varvev1connect.NewGrowthServiceClient(calls, to.base, o...)
	e.closing = varvev1connect.NewClosingServiceClient(calls, to.base, o...)
	e.whole = varvev1connect.NewWholeStreamServiceClient(calls, to.base, o...)
	e.transactions = varvev1connect.NewTransactionServiceClient(calls, to.base, o...)
	e.usage = varvev1connect.NewUsageServiceClient(calls, to.base, o...)
	e.tables = varvev1connect.NewTableServiceClient(calls, to.base, o...)
	e.health = varvev1connect.NewHealthServiceClient(calls, to.base, o...)
	e.background = varvev1connect.NewBackgroundServiceClient(calls, to.base, o...)
	e.migration = varvev1connect.NewMigrationServiceClient(routed{e, c.http.appends.Do}, to.base, o...)
	e.backup = varvev1connect.NewBackupServiceClient(calls, to.base, o...)
	e.recovery = varvev1connect.NewRecoveryServiceClient(calls, to.base, o...)
	e.tokens = varvev1connect.NewTokenServiceClient(calls, to.base, o...)
	if c.http.links != nil {
		e.trunk = &trunk{client: c, transport: routed{e, c.http.links.RoundTrip}, url: to.base + link.AppendPath}
	}
	c.endpoints[to] = e
	return e
}

// routed adds the routing headers to an endpoint's requests, and reads those of its responses.
type routed struct {
	e    *endpoint
	send func(*http.Request) (*http.Response, error)
}

// RoundTrip is http.RoundTripper's, for links.
func (t routed) RoundTrip(r *http.Request) (*http.Response, error) { return t.Do(r) }

// Do is connect.HTTPClient's.
func (t routed) Do(r *http.Request) (*http.Response, error) {
	if err := t.e.addToken(r); err != nil {
		return nil, err
	}
	return t.anonymous(r)
}

// anonymous is Do without the client's token.
func (t routed) anonymous(r *http.Request) (*http.Response, error) {
	e, d := t.e, &t.e.client.directory
	d.address(r.Header)
	if e.relay != "" {
		r.Header.Set(link.RelayHeader, e.relay)
	}
	if strings.HasSuffix(r.URL.Path, varvev1connect.StreamServiceReadSessionProcedure) {
		r.Header.Set(link.LineageHeader, "1")
	}
	timer, timed := r.Context().Value(silenceKey{}).(*silenceTimer)
	if timed && r.ContentLength > 0 {
		r.Body = observedBody{ReadCloser: r.Body, timer: timer}
	}
	answer, err := t.send(r)
	if err != nil {
		return nil, err
	}
	if timed {
		answer.Body = timer.observe(answer)
	}
	e.heard.Store(time.Now().UnixNano())
	e.relays.Store(answer.Header.Get(link.ClusterHeader) != "")
	d.learn(e.base, answer.Header)
	if answer.StatusCode == http.StatusRequestEntityTooLarge && !e.relays.Load() {
		_ = answer.Body.Close()
		return nil, invalidf("", "a proxy at %s refused a request of %d bytes: raise its limit, which is client_max_body_size in nginx", e.base, r.ContentLength)
	}
	if answer.Header.Get(link.UndeliveredHeader) == "" {
		return answer, nil
	}
	why, _ := io.ReadAll(io.LimitReader(answer.Body, 1<<10)) // as much of the reason as arrives
	_ = answer.Body.Close()
	return nil, &Error{Retryable: true, Applied: AppliedNo, Err: errors.New(e.base + ": " + strings.TrimSpace(string(why)))}
}

// brokers asks for the list of brokers, which waits while that has the given version.
func (e *endpoint) brokers(ctx context.Context, version string) (*http.Response, error) {
	return e.getBrokers(ctx, version, e.plain.Do)
}

func (e *endpoint) getBrokers(ctx context.Context, version string, send func(*http.Request) (*http.Response, error)) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, e.base+link.BrokersPath, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set(link.VersionHeader, version)
	answer, err := send(r)
	if err != nil {
		return nil, err
	}
	return answer, answer.Body.Close()
}

const (
	// probeWait is how long the choice of a route waits for a probe.
	probeWait = 500 * time.Millisecond
	// probeValid is how long the result of a probe is used.
	probeValid = time.Second
)

// probe is a request without an effect that finds out who answers at an endpoint. All that
// want to know at the same time share one.
type probe struct {
	began time.Time
	done  chan struct{}

	// Valid once done is closed:
	ended    time.Time
	timedOut bool
	broker   string // id of the broker of this cluster that answered; empty: none did
}

// probe returns the probe that is under way or recent, or else starts one.
func (e *endpoint) probe() *probe {
	e.mu.Lock()
	defer e.mu.Unlock()
	if p := e.probed; p != nil && (!p.finished() || time.Since(p.ended) < probeValid) {
		return p
	}
	p := &probe{began: time.Now(), done: make(chan struct{})}
	e.probed = p
	run := func() {
		ctx, cancel := context.WithTimeout(e.client.ctx, e.client.options.ConnectTimeout)
		defer cancel()
		// A probe carries no token, because another program may have the address by now.
		answer, err := e.getBrokers(ctx, noVersion, routed{e, e.client.http.scans.Do}.anonymous)
		if err == nil && answer.StatusCode == http.StatusNoContent {
			p.broker = answer.Header.Get(link.BrokerHeader)
		}
		p.ended, p.timedOut = time.Now(), errors.Is(err, context.DeadlineExceeded)
		close(p.done)
	}
	if !e.client.start(run) {
		close(p.done)
	}
	return p
}

func (p *probe) finished() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// silent reports whether the endpoint has neither answered nor refused.
func (p *probe) silent() bool { return !p.finished() || p.timedOut }

// wait waits for the result, at most until so long after the probe began.
func (p *probe) wait(ctx context.Context, most time.Duration) {
	if p.finished() {
		return
	}
	limit := time.NewTimer(most - time.Since(p.began))
	defer limit.Stop()
	select {
	case <-p.done:
	case <-limit.C:
	case <-ctx.Done():
	}
}

// reaches reports whether a broker answers the probe within [probeWait].
func (p *probe) reaches(ctx context.Context, broker string) bool {
	p.wait(ctx, probeWait)
	return p.finished() && p.broker != "" && p.broker == broker
}

// hangs reports whether a server that has not responded lately leaves a probe unanswered for
// an interval.
func (e *endpoint) hangs(ctx context.Context, interval time.Duration) bool {
	if time.Since(time.Unix(0, e.heard.Load())) < e.client.options.Ping {
		return false
	}
	p := e.probe()
	p.wait(ctx, interval)
	return p.silent()
}

var errSilent = errors.New("the server stopped responding")

// watch cancels a try with errSilent if the server hangs: after each interval without an
// answer the server is probed, and has another interval to answer that. A server that is
// only slow with the try is waited for.
func (e *endpoint) watch(interval time.Duration, cancel context.CancelCauseFunc) (stop func()) {
	var (
		mu      sync.Mutex
		timer   *time.Timer
		p       *probe
		stopped bool
	)
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(interval, func() {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case stopped:
		case p != nil && p.silent():
			cancel(errSilent)
		default:
			p = e.probe()
			timer.Reset(interval)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
	}
}
