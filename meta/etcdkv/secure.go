package etcdkv

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// Security makes and checks all connections of the catalog, in place of etcd's own TLS, which
// reads its CAs only once and cannot check which member a certificate names. The protocol
// arguments are ALPN names. An empty member name stands for any broker.
type Security interface {
	// Listen secures the connections of a listener. It admits only brokers.
	Listen(l net.Listener, protocol string) net.Listener
	// Dial connects to a member at HOST:PORT and checks who answers.
	Dial(ctx context.Context, member, address, protocol string) (net.Conn, error)
	// Admit returns an error unless the caller of an accepted connection may act as the member.
	Admit(conn net.Conn, member string) error
	// Scheme is that of the URLs which this member publishes: https, or http as long as members
	// without TLS must be able to reach it. The schemes of configured URLs are ignored.
	Scheme() string
}

// The protocols of the peer port and of the client port.
const peerProtocol, clientProtocol = "http/1.1", "h2"

// loneName is the name of a member that was started without a [Network].
const loneName = "varve"

func withScheme(scheme, text string) string {
	if old, rest, ok := strings.Cut(text, "://"); ok && (old == "http" || old == "https") {
		return scheme + "://" + rest
	}
	return text
}

// normalized returns a copy in which all URLs have the scheme of the Security.
func (n *Network) normalized() *Network {
	if n == nil || n.Security == nil {
		return n
	}
	c, scheme := *n, n.Security.Scheme()
	c.ListenClients, c.ListenPeers, c.Members = withScheme(scheme, n.ListenClients), withScheme(scheme, n.ListenPeers), maps.Clone(n.Members)
	for name, u := range n.Members {
		c.Members[name] = withScheme(scheme, u)
	}
	return &c
}

// brokerOf returns the name of a member's broker, or "" if the member has not published it yet.
func brokerOf(m *membership.Member) string {
	if m == nil || len(m.ClientURLs) == 0 || m.Name == loneName {
		return ""
	}
	return m.Name
}

// secureClient makes a client's connections pass through security, and through no proxy. name returns the member that
// is expected at an address.
func secureClient(c clientv3.Config, security Security, name func(address string) string) clientv3.Config {
	c.DialOptions = append(c.DialOptions, grpc.WithNoProxy())
	if security == nil {
		return c
	}
	c.Endpoints = clientEndpoints(security, c.Endpoints)
	c.DialOptions = append(c.DialOptions, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return security.Dial(ctx, name(address), address, clientProtocol)
	}))
	return c
}

// clientEndpoints returns URLs for which etcd's client adds no TLS on top of that of security.
func clientEndpoints(security Security, urls []string) []string {
	if security == nil {
		return urls
	}
	plain := make([]string, len(urls))
	for i, u := range urls {
		plain[i] = withScheme("http", u)
	}
	return plain
}

// hostOf returns the HOST:PORT of a URL, or the text itself if it has no scheme.
func hostOf(text string) string {
	if u, err := url.Parse(text); err == nil && u.Host != "" {
		return u.Host
	}
	return text
}

// startSecure starts etcd's server behind listeners of this package.
func startSecure(opt Options, log *zap.Logger, c *embed.Config) (m running, err error) {
	security := opt.Network.Security
	peers, err := listenSecure(security, c.ListenPeerUrls[0].Host, peerProtocol)
	if err != nil {
		return m, err
	}
	ports := []net.Listener{peers}
	closePorts := func() {
		for _, l := range ports {
			_ = l.Close() // Its server may have closed it already.
		}
	}
	defer func() {
		if m.server == nil { // etcd may also end this goroutine.
			closePorts()
		}
	}()
	clients, err := listenSecure(security, c.ListenClientUrls[0].Host, clientProtocol)
	if err != nil {
		return m, err
	}
	ports = append(ports, clients)

	config := serverConfig(opt, log)
	config.ClientURLs, config.PeerURLs = c.AdvertiseClientUrls, c.AdvertisePeerUrls
	config.InitialClusterToken, config.NewCluster = c.InitialClusterToken, c.IsNewCluster()
	if config.InitialPeerURLsMap, err = types.NewURLsMap(c.InitialCluster); err != nil {
		return m, err
	}
	// etcd dials by itself until redirectPeers. Only a member without files needs those requests;
	// for the others every handshake fails.
	config.PeerTLSInfo = transport.TLSInfo{ServerName: "catalog.invalid"}
	if !hasLog(opt.Dir) {
		config.PeerTLSInfo = c.PeerTLSInfo
	}
	server, err := etcdserver.NewServer(config)
	if err != nil {
		return m, err
	}
	closeIdle, err := redirectPeers(server, security)
	if err != nil {
		server.Cleanup()
		return m, err
	}
	server.Start()

	var serving sync.WaitGroup
	peerServer := newPeerServer(server, security, log)
	serving.Go(func() { _ = peerServer.Serve(peers) }) // It returns when the server is closed.
	clientServer := v3rpc.Server(server, nil, nil,
		grpc.ConnectionTimeout(rafthttp.ConnReadTimeout),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: c.GRPCKeepAliveMinTime}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: c.GRPCKeepAliveInterval, Timeout: c.GRPCKeepAliveTimeout}))
	serving.Go(func() {
		select {
		case <-server.ReadyNotify():
			_ = clientServer.Serve(clients) // It returns when the server is stopped.
		case <-server.StoppingNotify():
		}
	})
	return running{server, func() {
		// Requests in progress may finish, but watches never do.
		cut := time.AfterFunc(lookTimeout, clientServer.Stop)
		clientServer.GracefulStop()
		cut.Stop()
		server.Stop()
		_ = peerServer.Close() // etcd has ended the requests.
		closePorts()
		serving.Wait()
		closeIdle()
	}}, nil
}

type connKey struct{}

// newPeerServer serves etcd's peer protocol to callers that are the members they claim to be.
// Without security it refuses only browsers.
func newPeerServer(server *etcdserver.EtcdServer, security Security, log *zap.Logger) *http.Server {
	next := etcdhttp.NewPeerHandler(log, server)
	admit := func(r *http.Request) error {
		if fromBrowser(r) {
			return errors.New("this port is only for the members of the catalog, not for browsers")
		}
		if security == nil {
			return nil
		}
		from, err := claimedMember(r)
		if err != nil {
			return err
		}
		return security.Admit(r.Context().Value(connKey{}).(net.Conn), brokerOf(server.Cluster().Member(from)))
	}
	return &http.Server{
		ReadHeaderTimeout: rafthttp.ConnReadTimeout, ReadTimeout: 5 * time.Minute,
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug),
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, conn)
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := admit(r); err != nil {
				// etcd takes 403 for its removal from the cluster, and stops.
				http.Error(w, err.Error(), http.StatusUnauthorized)
				return
			}
			if r.URL.Path == rafthttp.RaftSnapshotPrefix {
				r = r.WithContext(r.Context()) // The server keeps the original body.
				r.Body = arrivingCopy{r.Body, http.NewResponseController(w)}
			}
			next.ServeHTTP(w, r)
		}),
	}
}

// claimedMember returns the member in whose name a request carries Raft messages, or 0.
func claimedMember(r *http.Request) (types.ID, error) {
	text := r.Header.Get("X-Server-From")
	switch p := r.URL.Path; {
	case strings.HasPrefix(p, rafthttp.RaftStreamPrefix):
		text = path.Base(p)
	case p != rafthttp.RaftPrefix && p != rafthttp.RaftSnapshotPrefix:
		return 0, nil
	}
	id, err := types.IDFromString(text)
	if err != nil {
		return 0, errors.New("the request does not name the member that sends it")
	}
	return id, nil
}

func listenSecure(security Security, address, protocol string) (net.Listener, error) {
	l, err := listenTimed(address)
	if err != nil {
		return nil, err
	}
	return security.Listen(l, protocol), nil
}

// listenTimed listens on an address. Writes have etcd's usual time limit.
func listenTimed(address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listening on %s: %w", address, err)
	}
	return timedListener{l.(*net.TCPListener)}, nil
}

type timedListener struct{ *net.TCPListener }

func (l timedListener) Accept() (net.Conn, error) {
	conn, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	return timedWriter{conn}, nil
}

// timedWriter ends a connection whose other end has stopped reading.
type timedWriter struct{ *net.TCPConn }

func (c timedWriter) Write(p []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(rafthttp.ConnWriteTimeout)) // The write reports a closed connection.
	return c.TCPConn.Write(p)
}
