package sdk

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/cenkalti/backoff/v5"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

// Options say how to reach servers. The zero value is good for most.
type Options struct {
	// TLS is used for https addresses; nil means the system's roots.
	TLS *tls.Config
	// HTTPClient replaces the package's own two: one speaks HTTP/2 only (cleartext for
	// http addresses), with windows made for streaming; the other HTTP/1.1, for reads that
	// end at the tail and for the links of producers. With it, or with Connect, a producer's
	// sessions are Connect calls, which cost more processor time.
	HTTPClient connect.HTTPClient
	// DialContext makes the connections of the package's own clients; nil means TCP.
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)
	// MinBackoff and MaxBackoff bound the pause between two tries; it grows and is
	// drawn at random from the first try on. Default 50 ms and 5 s.
	MinBackoff, MaxBackoff time.Duration
	// Ping is how long a connection may be silent before it is checked, and how long
	// the check may take. A half-open one is noticed after twice that. Default 10 s.
	Ping time.Duration
	// ConnectTimeout bounds how long a session may take to open. Default 10 s.
	ConnectTimeout time.Duration
	// Heartbeat is how often the server is to show that a waiting read session
	// lives, 1 s to 60 s; after three of them without a sign the session is made
	// anew. Default 5 s.
	Heartbeat time.Duration
	// Events is told what happens; every field may be nil.
	Events Events
	// Connect are further options for the Connect clients, interceptors for example.
	Connect []connect.ClientOption
}

// Events are told what the client does by itself. Functions must not block.
type Events struct {
	// Retry is called before each pause between two tries.
	Retry func(err error, pause time.Duration)
}

func (e Events) retry(err error, pause time.Duration) {
	if e.Retry != nil {
		e.Retry(err, pause)
	}
}

func (o Options) withDefaults() Options {
	for _, d := range [...]struct {
		v    *time.Duration
		what time.Duration
	}{
		{&o.MinBackoff, 50 * time.Millisecond},
		{&o.MaxBackoff, 5 * time.Second},
		{&o.Ping, 10 * time.Second},
		{&o.ConnectTimeout, 10 * time.Second},
		{&o.Heartbeat, 5 * time.Second},
	} {
		if *d.v <= 0 {
			*d.v = d.what
		}
	}
	if o.DialContext == nil {
		o.DialContext = (&net.Dialer{Timeout: o.ConnectTimeout}).DialContext
	}
	o.MaxBackoff = max(o.MaxBackoff, o.MinBackoff)
	return o
}

// Client talks to a cluster. Safe for concurrent use.
type Client struct {
	options Options
	servers []string // base URLs
	codec   batch.Codec
	http    connect.HTTPClient
	scans   connect.HTTPClient // of reads that end at the tail
	store   *http.Client       // of the object store, which gets nothing that is meant for servers
	links   *http.Transport    // nil: producers make none
	buffers batch.Pool
	chunks  sync.Pool // of *chunk

	directs   chan struct{} // holds one for each read that goes past the server
	storeAway atomic.Int64  // until then, in ns since 1970, it is not asked

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	owned  sync.WaitGroup // goroutines of producers and readers

	first atomic.Int64 // which of the servers is asked first

	mu        sync.Mutex
	closed    bool
	endpoints map[string]*endpoint
}

// endpoint is one server's services.
type endpoint struct {
	base    string // its URL
	trunk   *trunk // may be nil
	streams varvev1connect.StreamServiceClient
	scans   varvev1connect.StreamServiceClient // for reads that end at the tail
	catalog varvev1connect.CatalogServiceClient
	cluster varvev1connect.ClusterServiceClient
	groups  varvev1connect.GroupServiceClient
	health  varvev1connect.HealthServiceClient
}

// Dial makes a client for a server, or several with commas between: "host:port",
// "http://host:port" or "https://host:port". It connects when there is something to
// do. At most one Options is looked at. The error is [ErrInvalid].
func Dial(servers string, options ...Options) (*Client, error) {
	var o Options
	if len(options) > 0 {
		o = options[0]
	}
	c := &Client{options: o.withDefaults(), endpoints: map[string]*endpoint{}, directs: make(chan struct{}, mostDirect)}
	for s := range strings.SplitSeq(servers, ",") {
		base, err := baseURL(strings.TrimSpace(s))
		if err != nil {
			return nil, err
		}
		c.servers = append(c.servers, base)
	}
	if c.http, c.scans = o.HTTPClient, o.HTTPClient; c.http == nil {
		c.http, c.scans = newHTTPClient(c.options), newScanClient(c.options)
	}
	if o.HTTPClient == nil && len(o.Connect) == 0 {
		c.links = newTransport(c.options)
		c.links.Protocols.SetHTTP1(true)
		c.links.DisableKeepAlives = true
	}
	c.store = newScanClient(c.options)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

func baseURL(s string) (string, error) {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	u, err := url.Parse(s)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil {
		return "", invalidf("dial", "server address %q: want HOST:PORT, http://HOST:PORT or https://HOST:PORT", s)
	}
	return u.Scheme + "://" + u.Host, nil
}

// newHTTPClient makes a client that speaks HTTP/2 only. The connection's window
// is well above the stream's, or one reader that stalls would stall them all.
func newHTTPClient(o Options) *http.Client {
	t := newTransport(o)
	t.Protocols.SetHTTP2(true)
	t.Protocols.SetUnencryptedHTTP2(true)
	t.HTTP2 = &http.HTTP2Config{
		MaxReadFrameSize:              256 << 10,
		MaxReceiveBufferPerStream:     4 << 20,
		MaxReceiveBufferPerConnection: 64 << 20,
		SendPingTimeout:               o.Ping,
		PingTimeout:                   o.Ping,
	}
	return &http.Client{Transport: t}
}

// newScanClient makes a client that speaks HTTP/1.1 only: a scan has a connection to
// itself, whose bytes cost a quarter less than HTTP/2's. Those who follow a stream, of
// whom there may be thousands, share one.
func newScanClient(o Options) *http.Client {
	t := newTransport(o)
	t.Protocols.SetHTTP1(true)
	t.ReadBufferSize = 16 << 10
	t.MaxIdleConnsPerHost = 2 * ahead / storeRange
	return &http.Client{Transport: t}
}

// idleConnection is how long a connection that nobody uses is kept.
const idleConnection = 90 * time.Second

// newTransport makes what both have in common; it speaks no protocol yet.
func newTransport(o Options) *http.Transport {
	return &http.Transport{
		Protocols:       new(http.Protocols),
		TLSClientConfig: o.TLS.Clone(),
		Proxy:           http.ProxyFromEnvironment,
		DialContext:     o.DialContext,
		IdleConnTimeout: idleConnection,
	}
}

// Close ends all that is under way, producers and reads included, and waits for it.
// Close producers first for their records to be delivered.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.owned.Wait()
	c.store.CloseIdleConnections()
	for _, own := range []connect.HTTPClient{c.http, c.scans} {
		if h, ok := own.(*http.Client); ok && c.options.HTTPClient == nil {
			h.CloseIdleConnections()
		}
	}
	return nil
}

// start runs f in a goroutine that Close waits for. It reports false after Close.
func (c *Client) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.owned.Go(f)
	return true
}

// at returns the services of the server with that base URL.
func (c *Client) at(base string) *endpoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.endpoints[base]
	if e == nil {
		// Batches are compressed once, by the producer; gzip would cost twenty times
		// the CPU of all the rest.
		o := append([]connect.ClientOption{
			connect.WithAcceptCompression("gzip", nil, nil),
			connect.WithCodec(pageCodec{&c.buffers}),
			connect.WithReadMaxBytes(maxMessage),
		}, c.options.Connect...)
		e = &endpoint{
			base:    base,
			streams: varvev1connect.NewStreamServiceClient(c.http, base, o...),
			scans:   varvev1connect.NewStreamServiceClient(c.scans, base, o...),
			catalog: varvev1connect.NewCatalogServiceClient(c.http, base, o...),
			cluster: varvev1connect.NewClusterServiceClient(c.http, base, o...),
			groups:  varvev1connect.NewGroupServiceClient(c.http, base, o...),
			health:  varvev1connect.NewHealthServiceClient(c.http, base, o...),
		}
		if c.links != nil {
			e.trunk = &trunk{client: c, url: base + link.AppendPath}
		}
		c.endpoints[base] = e
	}
	return e
}

// maxMessage bounds what is received in one message: a page of records, decoded.
const maxMessage = 32 << 20

// route chooses the server for a series of tries: first one that answered, then the leader that
// an error named, then the next one.
type route struct {
	client *Client
	next   int
	leader string // base URL; empty when not known
	sent   bool   // there, by the last answer
	pause  *backoff.ExponentialBackOff
}

func (c *Client) newRoute() *route {
	r := &route{client: c, next: int(c.first.Load()), pause: &backoff.ExponentialBackOff{
		InitialInterval: c.options.MinBackoff, MaxInterval: c.options.MaxBackoff,
		Multiplier: 2, RandomizationFactor: 0.9,
	}}
	r.pause.Reset()
	return r
}

// server returns the services to use now.
func (r *route) server() *endpoint {
	if r.leader != "" {
		return r.client.at(r.leader)
	}
	return r.client.at(r.client.servers[r.next%len(r.client.servers)])
}

// worked makes the next pause a short one.
func (r *route) worked() {
	r.pause.Reset()
	r.sent = false
}

// leave turns to another server than the one that a try failed on. One that gave no
// answer is not where other calls should begin either, as each would wait for it.
func (r *route) leave(e *Error) {
	if r.leader == "" {
		if r.next++; e.Detail == nil {
			r.client.first.Store(int64(r.next))
		}
	}
	r.leader = ""
}

// failed waits before the next try and chooses its server. The error is ctx's.
func (r *route) failed(ctx context.Context, e *Error) error {
	r.leave(e)
	if address := e.Detail.GetNotLeader().GetAddress(); address != "" {
		if base, err := baseURL(address); err == nil {
			if r.leader = base; !r.sent {
				r.sent = true
				return ctx.Err() // told where to go: no failure, and nothing to wait for
			}
		}
	}
	r.sent = false
	pause := max(r.pause.NextBackOff(), e.RetryAfter())
	r.client.options.Events.retry(e, pause)
	return sleep(ctx, pause)
}

func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// randomID is a random producer id: 63 bits.
func randomID() int64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return int64(binary.LittleEndian.Uint64(b[:]) >> 1)
}
