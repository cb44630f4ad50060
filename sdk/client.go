package sdk

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk/batch"
)

// Options say how to reach servers. The zero value is good for most.
type Options struct {
	// TLS is used for https addresses; nil means the system's roots.
	TLS *tls.Config
	// Token is the access token or JWT that the client presents. It is sent to brokers only,
	// never to the object store. A client that was given an https address does not send it to
	// a broker that advertises plain HTTP.
	Token string
	// TokenSource replaces Token for tokens that expire, such as those of an identity provider; see
	// [TokenFile]. It is called concurrently for each request and connection, so it should cache its
	// result. After an error the call is tried again, unless the error matches [ErrUnauthenticated].
	TokenSource func(context.Context) (string, error)
	// HTTPClient replaces the package's own: some speak HTTP/2 only (cleartext for http
	// addresses), with windows made for streaming; others HTTP/1.1, for reads that end at
	// the tail and for the links of producers. With it, or with Connect, a producer's
	// sessions are Connect calls, which cost more processor time. Its HTTP/2 connection
	// window must exceed the stream windows of all shards that are followed together,
	// and it must allow several requests at once: one for the list of brokers stays open.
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
	// CloseTimeout bounds how long [Client.Close] waits for queued records to be stored. Default 10 s.
	CloseTimeout time.Duration
	// Heartbeat is how often the server is to show that a waiting read session
	// lives, 1 s to 60 s; after three of them without a sign the session is made
	// anew. Default 5 s.
	Heartbeat time.Duration
	// Zone is the --zone of the brokers near this client. Reads and consumers then use a replica in that
	// zone if it keeps up with its leader, which avoids traffic between zones.
	Zone string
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
		{&o.CloseTimeout, 10 * time.Second},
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
	codec   batch.Codec
	http    transports
	buffers batch.Pool
	chunks  sync.Pool // of *chunk

	directs   chan struct{} // holds one for each read that goes past the server
	storeAway atomic.Int64  // until then, in ns since 1970, it is not asked

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	owned  sync.WaitGroup // goroutines of producers and readers

	directory directory
	first     atomic.Int64 // where in its round a route begins

	mu        sync.Mutex
	closed    bool
	endpoints map[target]*endpoint

	lanes       runningLanes
	losses      losses
	transactors transactors
}

// Dial makes a client for a server, or several with commas between: "host:port",
// "http://host:port" or "https://host:port". It connects when there is something to
// do, and from then on follows the cluster's brokers, also to other addresses. One
// reachable broker is enough. At most one Options is looked at. The error is [ErrInvalid].
func Dial(servers string, options ...Options) (*Client, error) {
	var o Options
	if len(options) > 0 {
		o = options[0]
	}
	if err := checkToken(o.Token); err != nil {
		return nil, err
	}
	c := &Client{options: o.withDefaults(), endpoints: map[target]*endpoint{}, directs: make(chan struct{}, mostDirect)}
	for s := range strings.SplitSeq(servers, ",") {
		base, err := baseURL(strings.TrimSpace(s))
		if err != nil {
			return nil, err
		}
		c.directory.seeds = append(c.directory.seeds, base)
	}
	c.directory.client, c.http = c, newTransports(c.options)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

func baseURL(s string) (string, error) {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	u, err := url.Parse(s)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil {
		return "", invalidf("dial", "server address %q: expected HOST:PORT, http://HOST:PORT or https://HOST:PORT", s)
	}
	return u.Scheme + "://" + u.Host, nil
}

// Close flushes all producers, for at most [Options.CloseTimeout]. It then stops them and all reads,
// and waits for their goroutines.
//
// If Close drops records that were not acknowledged, it returns an [ErrClosed] error that
// says how many. It also returns the failure of a record that was appended without a
// callback, unless [Producer.Flush] or [Producer.Close] has reported it.
func (c *Client) Close() error {
	c.flushProducers()
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.owned.Wait()
	c.http.closeIdle()
	return c.losses.take()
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

// randomID is a random producer id: 63 bits.
func randomID() int64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return int64(binary.LittleEndian.Uint64(b[:]) >> 1)
}
