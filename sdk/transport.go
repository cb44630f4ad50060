package sdk

import (
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"
)

const (
	// streamWindow is how many bytes of one HTTP/2 response may wait to be read.
	streamWindow = 1 << 20
	// connectionWindow exceeds the windows of all streams that a broker allows on one
	// connection (1000), so that responses which are not read never hold up another.
	connectionWindow = 2000 * streamWindow
	// idleConnection is how long an unused connection is kept.
	idleConnection = 90 * time.Second
)

// transports are a client's HTTP clients. Each kind of traffic has its own connections, so
// that flow control of one kind cannot block another.
type transports struct {
	calls   connect.HTTPClient // unary calls
	follows connect.HTTPClient // reads that follow
	appends connect.HTTPClient // append sessions that have no link
	scans   connect.HTTPClient // reads that end at the tail, segments, the list of brokers
	links   *http.Transport    // nil: producers make none
	store   *http.Client       // the object store, which gets nothing that is meant for servers
	own     []*http.Client     // those that the package made
}

func newTransports(o Options) transports {
	var t transports
	own := func(c *http.Client) *http.Client {
		c.CheckRedirect = checkRedirect
		t.own = append(t.own, c)
		return c
	}
	t.store = own(newScanClient(o))
	if h := o.HTTPClient; h != nil {
		t.calls, t.follows, t.appends, t.scans = h, h, h, h
		return t
	}
	known := new(sync.Map)
	t.calls, t.follows, t.appends, t.scans = own(newHTTPClient(o, known)), own(newHTTPClient(o, known)), own(newHTTPClient(o, known)), own(newScanClient(o))
	if len(o.Connect) == 0 {
		t.links = newTransport(o)
		t.links.Protocols.SetHTTP1(true)
		t.links.DisableKeepAlives, t.links.DialContext = true, o.dialLink
	}
	return t
}

// closeIdle closes the connections that are not in use.
func (t *transports) closeIdle() {
	for _, c := range t.own {
		c.CloseIdleConnections()
	}
}

// newHTTPClient makes a client that speaks HTTP/2 where it can.
func newHTTPClient(o Options, hasHTTP2 *sync.Map) *http.Client {
	t := newTransport(o)
	t.Protocols.SetHTTP2(true)
	t.Protocols.SetUnencryptedHTTP2(true)
	t.HTTP2 = &http.HTTP2Config{
		MaxReadFrameSize:              256 << 10,
		MaxReceiveBufferPerStream:     streamWindow,
		MaxReceiveBufferPerConnection: connectionWindow,
		SendPingTimeout:               o.Ping,
		PingTimeout:                   o.Ping,
	}
	negotiated := newTransport(o)
	negotiated.Protocols.SetHTTP1(true)
	negotiated.Protocols.SetHTTP2(true)
	negotiated.HTTP2, negotiated.MaxIdleConnsPerHost = t.HTTP2, maxShards
	return &http.Client{Transport: &anyVersion{o, t, negotiated, hasHTTP2}}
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

// newTransport makes what all have in common; it speaks no protocol yet.
func newTransport(o Options) *http.Transport {
	return &http.Transport{
		Protocols:           new(http.Protocols),
		TLSClientConfig:     o.TLS.Clone(),
		TLSHandshakeTimeout: o.ConnectTimeout,
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         o.DialContext,
		IdleConnTimeout:     idleConnection,
	}
}
