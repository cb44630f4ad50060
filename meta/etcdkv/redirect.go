package etcdkv

import (
	"context"
	"net"
	"net/http"
	"slices"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
)

// redirectPeers makes a server that has not started yet send all its requests to other members
// through security. It returns a function that closes their idle connections.
func redirectPeers(server *etcdserver.EtcdServer, security Security) (closeIdle func(), err error) {
	parts, err := internalsOf(server)
	if err != nil {
		return nil, err
	}
	name := func(address string) string {
		for _, m := range server.Cluster().Members() {
			if slices.ContainsFunc(m.PeerURLs, func(u string) bool { return hostOf(u) == address }) {
				return brokerOf(m)
			}
		}
		return ""
	}
	calls := newPeerTransport(security, name, server.Cfg.PeerDialTimeout()+lookTimeout, 0)
	streams := newPeerTransport(security, name, server.Cfg.PeerDialTimeout()+lookTimeout, rafthttp.ConnReadTimeout)
	redirect(server, parts.calls, calls)
	redirect(server, parts.pipeline, calls)
	redirect(server, parts.streams, streams)
	// End the streams that etcd has opened by itself in the meantime.
	parts.transport.RemoveAllPeers()
	for _, m := range server.Cluster().Members() {
		if m.ID != server.MemberID() {
			parts.transport.AddPeer(m.ID, m.PeerURLs)
		}
	}
	return calls.CloseIdleConnections, nil
}

// startEmbedded starts etcd with its own TLS or none, and makes it reach the other members without the environment's proxy.
func startEmbedded(c *embed.Config) (running, error) {
	e, err := embed.StartEtcd(c)
	if err != nil {
		return running{}, err
	}
	var transports []*http.Transport
	m := running{e.Server, func() {
		e.Close()
		for _, t := range transports {
			t.CloseIdleConnections()
		}
	}}
	parts, err := internalsOf(e.Server)
	if err != nil {
		m.abort()
		return running{}, err
	}
	for _, t := range []*http.Transport{parts.calls, parts.pipeline, parts.streams} {
		direct := t.Clone()
		direct.Proxy = nil
		direct.ResponseHeaderTimeout = answerTimeout
		transports = append(transports, direct)
		redirect(e.Server, t, direct)
	}
	return m, nil
}

// redirect makes one of etcd's transports pass its requests to another.
func redirect(server *etcdserver.EtcdServer, from *http.Transport, to http.RoundTripper) {
	filtered := removalFilter{next: copySender{to}, cluster: server.Cluster().ID()}
	from.RegisterProtocol("http", filtered)
	from.RegisterProtocol("https", filtered)
}

// peerTransport sends requests to the peer ports of members, whatever the scheme of their URLs.
type peerTransport struct{ *http.Transport }

// newPeerTransport returns a transport whose connections come from security. If silence is not
// zero, a connection is used once and fails when nothing arrives for that long.
func newPeerTransport(security Security, name func(address string) string, dialTimeout, silence time.Duration) peerTransport {
	return peerTransport{&http.Transport{
		DisableKeepAlives: silence > 0, MaxIdleConnsPerHost: 16, IdleConnTimeout: time.Minute, ResponseHeaderTimeout: answerTimeout,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			conn, err := security.Dial(ctx, name(address), address, peerProtocol)
			if err != nil || silence == 0 {
				return conn, err
			}
			return timedReader{conn, silence}, nil
		},
	}}
}

func (t peerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	out, to := *r, *r.URL
	to.Scheme, out.URL = "http", &to // The connection has its TLS already.
	return t.Transport.RoundTrip(&out)
}

type timedReader struct {
	net.Conn
	silence time.Duration
}

func (c timedReader) Read(p []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(c.silence)) // The read reports a closed connection.
	return c.Conn.Read(p)
}

// anyMember expects no particular member at an address.
func anyMember(string) string { return "" }
