package peer

import (
	"context"
	"net/http"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
)

// redialAfter is the pause after a link for calls could not be opened. A broker of an earlier release refuses
// every attempt.
const redialAfter = 5 * time.Second

// CallTarget selects a link for calls.
type CallTarget struct {
	Cluster string
	Broker  meta.BrokerID
	Address string // The address that the broker advertises.
	// Bulk is for calls that may have large replies. They have their own link, so that they delay no other kind.
	Bulk bool
}

// callLinkKey includes the version of the certificates, so that calls move to a new link after a renewal.
type callLinkKey struct {
	CallTarget
	certs uint64
}

// CallLink returns the link for calls to a broker. If there is none, it begins to open one. It never waits:
// the link declines all calls until it is open.
func (d *Dialer) CallLink(to CallTarget) *CallLink {
	key := callLinkKey{to, d.opts.Certs.Version()}
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.callLinks[key]; l != nil {
		return l
	}
	l := new(CallLink)
	if d.open.Err() == nil {
		d.callLinks[key] = l
		d.running.Go(func() { d.runCallLink(key, l) })
	}
	return l
}

// runCallLink opens a link and serves it. When it returns, the next call opens another.
func (d *Dialer) runCallLink(key callLinkKey, l *CallLink) {
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.callLinks, key)
	}()
	conn, err := d.dialCallLink(key.CallTarget)
	if err == nil {
		l.run(d.open, conn)
		return
	}
	select { // Meanwhile the callers use Connect, and report why that fails.
	case <-time.After(redialAfter):
	case <-d.open.Done():
	}
}

func (d *Dialer) dialCallLink(to CallTarget) (*link.Conn, error) {
	ctx, cancel := context.WithTimeout(d.open, silence)
	defer cancel()
	transport := callLinkTransport{d.Client(laneLink, to.Broker, to.Address), to.Cluster}
	// A connection for Connect calls waits as long: first to send a ping, and then for the answer.
	return link.DialWith(ctx, transport, BaseURL+CallPath, 2*callSilence)
}

// callLinkTransport adds the headers of the request that opens a link for calls.
type callLinkTransport struct {
	client  *Client
	cluster string
}

// RoundTrip implements http.RoundTripper.
func (t callLinkTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(link.ClusterHeader, t.cluster)
	r.Header.Set(callerHeader, t.client.dialer.id)
	return t.client.RoundTrip(r)
}

// CallerOf returns a name that is the same for all links for calls that one process opens.
func CallerOf(r *http.Request) string { return r.Header.Get(callerHeader) }

// Close ends the links for calls and waits for their goroutines. It also closes the idle connections.
func (d *Dialer) Close() {
	d.mu.Lock()
	d.close()
	d.mu.Unlock()
	d.running.Wait()
	d.CloseIdleConnections()
}
