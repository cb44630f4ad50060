package peer

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/certs"
)

// BaseURL is the base of the URLs given to a [Client], which replaces it with the broker's address.
const BaseURL = "http://broker.invalid"

// Use is a kind of traffic between brokers. It selects the HTTP version, the time-outs and the
// reuse of connections. Two uses never share a connection.
type Use int

const (
	// Call is for forwarded requests and health reports, for which a client is waiting.
	Call Use = iota
	// Operation is for surveys, moves and captures, which may take long. Each has its own connection.
	Operation
	// Probe opens a new connection for each request, as a new client does.
	Probe
	// RelayHTTP1 is for relayed links, scans and segments, each on its own connection.
	RelayHTTP1
	// RelayShared is for relayed read sessions and unary calls.
	RelayShared
	// RelayAppend is for relayed append sessions. Each has its own connection, so that a throttled
	// session holds up no other.
	RelayAppend

	laneLink // a replication lane as a link, or a link for calls
	laneCall // a replication lane as a Connect call
)

const (
	// callSilence is how long a client's request waits for a broker that answers neither a dial nor
	// a ping. It is short because two brokers can be cut off from each other while the client
	// reaches both.
	callSilence = 2 * time.Second
	// operationSilence is the same limit for work that no other broker can take over.
	operationSilence = 10 * time.Second
	// idleTimeout is how long an unused connection stays open.
	idleTimeout = time.Minute

	// relayWindow is how many bytes a relayed read session may hold here while its client does
	// not read.
	relayWindow = 512 << 10
	// relayConnectionWindow exceeds the windows of all streams that a broker allows on one
	// connection, so that stalled sessions never hold up another.
	relayConnectionWindow = 1 << 30
)

// settings are the connection settings of a [Use].
type settings struct {
	connectTimeout time.Duration
	reuse          bool
	http2          *http.HTTP2Config // Nil selects HTTP/1.1.
}

func (u Use) settings() settings {
	switch u {
	case Call:
		return settings{callSilence, true, &http.HTTP2Config{SendPingTimeout: callSilence, PingTimeout: callSilence}}
	case Operation:
		return settings{operationSilence, false, &http.HTTP2Config{SendPingTimeout: operationSilence, PingTimeout: operationSilence}}
	case Probe:
		return settings{connectTimeout: operationSilence} // The prober sets a shorter deadline.
	case RelayHTTP1:
		return settings{connectTimeout: callSilence}
	case RelayShared, RelayAppend:
		return settings{callSilence, u == RelayShared, &http.HTTP2Config{
			SendPingTimeout: callSilence, PingTimeout: callSilence,
			MaxReceiveBufferPerStream: relayWindow, MaxReceiveBufferPerConnection: relayConnectionWindow,
		}}
	case laneLink:
		return settings{connectTimeout: silence}
	case laneCall:
		return settings{silence, true, &http.HTTP2Config{
			SendPingTimeout: time.Second, PingTimeout: 2 * time.Second,
			MaxReadFrameSize: 512 << 10, MaxReceiveBufferPerStream: 4 << 20, MaxReceiveBufferPerConnection: 16 << 20,
		}}
	}
	panic(fmt.Sprintf("peer: unknown use %d", u))
}

// DialOptions configure a [Dialer]. The zero value dials the advertised addresses over TCP.
type DialOptions struct {
	// Reach maps broker names to addresses that replace the advertised ones.
	Reach map[string]string
	// DialContext replaces the network.
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)
	// Certs, if they include a broker's certificate, secure every connection with mutual TLS,
	// whatever the scheme of the address.
	Certs *certs.Source
	// Credential, if set, returns the bearer token for the broker's own calls, or "" for none.
	Credential func() string
}

// Dialer opens every connection from this broker to another one. It is safe for concurrent use.
type Dialer struct {
	opts DialOptions
	id   string // See [CallerOf].

	open    context.Context // It ends with [Dialer.Close].
	close   context.CancelFunc
	running sync.WaitGroup // The goroutines of callLinks.

	mu      sync.Mutex // No other lock is taken while mu is held.
	pools   map[poolKey]*http.Transport
	version uint64 // The version of the certificates with which the pools began.

	callLinks map[callLinkKey]*CallLink
}

// poolKey includes the broker, so that a connection that was opened for one broker is never used
// for another that has taken over its address.
type poolKey struct {
	broker meta.BrokerID
	use    Use
}

// NewDialer returns a dialer without connections.
func NewDialer(o DialOptions) *Dialer {
	if o.DialContext == nil {
		o.DialContext = new(net.Dialer).DialContext
	}
	d := &Dialer{opts: o, id: rand.Text(), pools: map[poolKey]*http.Transport{}, callLinks: map[callLinkKey]*CallLink{}}
	d.open, d.close = context.WithCancel(context.Background())
	return d
}

// Client returns a client for one broker, given the addresses that it advertises. It is cheap and
// connects only when a request is sent.
func (d *Dialer) Client(use Use, broker meta.BrokerID, advertised ...string) *Client {
	c := &Client{dialer: d, key: poolKey{broker, use}, address: d.opts.Reach[string(broker)]}
	c.own = use == Operation || use == Probe || use == laneLink || use == laneCall
	if len(advertised) > 0 {
		c.address = cmp.Or(c.address, advertised[0])
	}
	return c
}

// CloseIdleConnections closes the connections that no request is using.
func (d *Dialer) CloseIdleConnections() {
	d.mu.Lock()
	pools := slices.Collect(maps.Values(d.pools))
	d.mu.Unlock()
	for _, t := range pools {
		t.CloseIdleConnections()
	}
}

// pool returns the connections to one broker for one use.
func (d *Dialer) pool(key poolKey) *http.Transport {
	var outdated map[poolKey]*http.Transport
	defer func() {
		for _, t := range outdated {
			t.CloseIdleConnections() // The others end after their requests, by idleTimeout at the latest.
		}
	}()
	d.mu.Lock()
	defer d.mu.Unlock()
	if version := d.opts.Certs.Version(); version != d.version {
		outdated, d.pools, d.version = d.pools, map[poolKey]*http.Transport{}, version
	}
	if t := d.pools[key]; t != nil {
		return t
	}
	s := key.use.settings()
	t := &http.Transport{
		Protocols: new(http.Protocols), HTTP2: s.http2, DisableKeepAlives: !s.reuse, DisableCompression: true,
		IdleConnTimeout: idleTimeout, TLSHandshakeTimeout: s.connectTimeout,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, s.connectTimeout)
			defer cancel()
			conn, err := d.connect(ctx, key, network, address)
			if err != nil && !NotSent(err) {
				err = dialError(err)
			}
			return conn, err
		},
	}
	t.Protocols.SetHTTP1(s.http2 == nil)
	t.Protocols.SetHTTP2(s.http2 != nil)
	t.Protocols.SetUnencryptedHTTP2(s.http2 != nil)
	d.pools[key] = t
	return t
}

// connect opens one connection. The transport takes a connection with mutual TLS for plaintext.
func (d *Dialer) connect(ctx context.Context, key poolKey, network, address string) (net.Conn, error) {
	if !d.opts.Certs.Mutual() {
		return d.opts.DialContext(ctx, network, address)
	}
	protocol := certs.HTTP1
	if key.use.settings().http2 != nil {
		protocol = certs.HTTP2
	}
	return d.opts.Certs.Dial(ctx, d.opts.DialContext, string(key.broker), address, protocol)
}

// DialCatalog opens a connection with mutual TLS to a port of the catalog. An empty name accepts
// any broker. The dialer must have a broker's certificate.
func (d *Dialer) DialCatalog(ctx context.Context, broker, address, protocol string) (net.Conn, error) {
	return d.opts.Certs.Dial(ctx, d.opts.DialContext, broker, address, protocol)
}

// Client sends HTTP requests to one broker, whatever host their URLs name. It follows no redirect.
type Client struct {
	dialer  *Dialer
	key     poolKey
	address string
	own     bool // The requests are the broker's own, not a client's.
}

// AsBroker marks the requests of a [Call] as this broker's own, so that they have a broker's
// rights. It must not be used for requests that are made for a client. It returns c.
func (c *Client) AsBroker() *Client {
	c.own = true
	return c
}

// Address returns the address that the client dials, or "" if the broker has none.
func (c *Client) Address() string { return c.address }

// Do implements connect.HTTPClient.
func (c *Client) Do(r *http.Request) (*http.Response, error) { return c.RoundTrip(r) }

// RoundTrip implements [http.RoundTripper].
func (c *Client) RoundTrip(r *http.Request) (*http.Response, error) {
	base, err := c.baseURL()
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close()
		}
		return nil, dialError(err)
	}
	out, to := *r, *r.URL
	to.Scheme, to.Host = base.Scheme, base.Host
	out.URL, out.Host = &to, ""
	if c.dialer.opts.Certs.Mutual() {
		if to.Scheme == "https" && to.Port() == "" {
			to.Host += ":443"
		}
		to.Scheme = "http"
	}
	out.Header = c.header(r.Header)
	return c.dialer.pool(c.key).RoundTrip(&out)
}

// header returns the headers to send, which say whether the request is the broker's own.
func (c *Client) header(h http.Header) http.Header {
	if !c.own && h[ownCallHeader] == nil {
		return h
	}
	out := http.Header{}
	maps.Copy(out, h)
	delete(out, ownCallHeader)
	if c.own {
		out.Set(ownCallHeader, "1")
		if credential := c.dialer.opts.Credential; credential != nil {
			if token := credential(); token != "" {
				out.Set("Authorization", "Bearer "+token)
			}
		}
	}
	return out
}

// baseURL parses the address, which may have the forms that clients accept.
func (c *Client) baseURL() (*url.URL, error) {
	address := c.address
	if address == "" {
		return nil, fmt.Errorf("broker %s advertises no address", c.key.broker)
	}
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil {
		return nil, fmt.Errorf("address %q of broker %s is not HOST:PORT, http://HOST:PORT or https://HOST:PORT: correct its --advertise, or --reach on this broker", c.address, c.key.broker)
	}
	return u, nil
}

// NotSent reports whether a request of a [Client] failed before there was a connection, so that the
// other broker certainly did not receive it.
func NotSent(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

func dialError(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }
