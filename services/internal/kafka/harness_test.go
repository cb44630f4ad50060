package kafka_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/infra/loopback"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/access"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/edge"
	"github.com/varve-io/varve/services/internal/kafka"
	"github.com/varve-io/varve/services/internal/peer"
	"github.com/varve-io/varve/services/servicetest"
)

// settings shape a test's cluster. The zero value is one broker without tokens.
type settings struct {
	brokers int
	node    servicetest.Options
	tokens  bool         // Connections must log in; see world.token.
	logger  *slog.Logger // Of the protocols. The default discards.
	api     func(*api.Options)
	kafka   func(*kafka.Options)
	server  func(*kafka.Server)
}

// world is a cluster whose brokers serve Kafka and Connect on networks in memory. The namespace
// "default" exists, and creates no stream on first use.
type world struct {
	*servicetest.Cluster
	t        *testing.T
	settings settings
	ports    map[string]*loopback.Network // By address.
	fronts   map[*servicetest.Node]*front
	root     access.Principal // It has every right.
}

// front is the protocols of a running node.
type front struct {
	api      *api.Service
	kafka    *kafka.Server
	registry *prometheus.Registry
	stop     func()
}

// bubble runs a test in a synctest bubble.
func bubble(t *testing.T, s settings, f func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, startWorld(t, s)) })
}

func startWorld(t *testing.T, s settings) *world {
	t.Helper()
	w := &world{t: t, settings: s, ports: map[string]*loopback.Network{}, fronts: map[*servicetest.Node]*front{}}
	w.Cluster = servicetest.StartCluster(t, max(s.brokers, 1), s.node, func(_ int, o *servicetest.Options) {
		o.Advertise = string(o.ID) + ":7000"
		w.ports[o.Advertise], w.ports[string(o.ID)+":9092"] = &loopback.Network{}, &loopback.Network{}
	})
	if _, err := w.Nodes[0].Catalog.CreateNamespace(t.Context(), meta.DefaultNamespace, catalog.NamespaceConfig{}, ""); err != nil && api.Classify(err).Class != api.ClassExists {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, n := range w.Nodes {
			w.closeFront(n)
		}
	})
	for _, n := range w.Nodes {
		w.openFront(n)
	}
	time.Sleep(3 * time.Second) // The brokers find each other and elect a controller.
	return w
}

func (w *world) connect(ctx context.Context, network, address string) (net.Conn, error) {
	return w.ports[address].Dial(ctx, network, address)
}

// openFront starts the protocols of a running node.
func (w *world) openFront(n *servicetest.Node) {
	w.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	logger, f := cmp.Or(w.settings.logger, slog.New(slog.DiscardHandler)), &front{registry: prometheus.NewRegistry()}
	var tasks sync.WaitGroup
	var authority *access.Authority
	if w.settings.tokens {
		authority = w.openAuthority(n, logger)
		tasks.Go(func() { _ = authority.Run(ctx) })
	}
	dialer := peer.NewDialer(peer.DialOptions{DialContext: w.connect, Credential: func() string { return authority.Broker().Token() }})
	peers := edge.NewPeers(dialer)
	a := api.Options{Broker: n.Broker, Catalog: n.Catalog, Peers: peers, Authority: authority, Logger: logger, Now: n.Now}
	if w.settings.api != nil {
		w.settings.api(&a)
	}
	f.api = api.New(a)
	k := kafka.Options{Service: f.api, Host: string(n.ID), Port: 9092, Logger: logger, Registry: f.registry}
	if w.settings.kafka != nil {
		w.settings.kafka(&k)
	}
	f.kafka = kafka.New(k)
	if w.settings.server != nil {
		w.settings.server(f.kafka)
	}
	connect := edge.New(edge.Options{Service: f.api, Peers: peers, Logger: logger})
	web := edge.HTTP(connect.Handler(), logger)
	webPort, kafkaPort := w.ports[n.Advertise].Listen(), w.ports[string(n.ID)+":9092"].Listen()
	tasks.Go(func() { _ = f.api.RunGroups(ctx) })
	tasks.Go(func() { f.api.QuotaRegistry().Run(ctx) })
	tasks.Go(func() { _ = web.Serve(webPort) })
	tasks.Go(func() { _ = f.kafka.Serve(ctx, kafkaPort) })
	f.stop = func() {
		cancel()
		connect.Drain()
		_ = web.Close()
		tasks.Wait()
		dialer.CloseIdleConnections()
	}
	w.fronts[n] = f
}

func (w *world) openAuthority(n *servicetest.Node, logger *slog.Logger) *access.Authority {
	w.t.Helper()
	if w.root.Token() == "" {
		w.root = access.Bearer(access.NewSecret())
	}
	authority := access.New(access.Options{Broker: n.ID, Logger: logger, Now: time.Now})
	if err := authority.Open(w.t.Context(), n.Catalog); err != nil {
		w.t.Fatal(err)
	}
	if err := authority.Bootstrap(w.t.Context(), w.t.TempDir(), w.root.Token()); err != nil {
		w.t.Fatal(err)
	}
	return authority
}

func (w *world) closeFront(n *servicetest.Node) {
	if f := w.fronts[n]; f != nil {
		delete(w.fronts, n)
		f.stop()
	}
}

// kill ends a node as a crash would.
func (w *world) kill(n *servicetest.Node) {
	n.Kill()
	w.closeFront(n)
}

// revive starts a killed node again, and waits until it serves Kafka clients.
func (w *world) revive(n *servicetest.Node) {
	w.t.Helper()
	n.Restart(nil)
	w.openFront(n)
	time.Sleep(3 * time.Second)
}

// service returns the operations of a running node. Call them as w.root.
func (w *world) service(n *servicetest.Node) *api.Service { return w.fronts[n].api }

// running returns the first node that runs.
func (w *world) running() *servicetest.Node {
	w.t.Helper()
	for _, n := range w.Nodes {
		if w.fronts[n] != nil {
			return n
		}
	}
	w.t.Fatal("no node runs")
	return nil
}

// createTopic creates a stream in the default namespace. Its Shard method gives the shards' ids.
func (w *world) createTopic(name string, partitions uint32) api.Stream {
	w.t.Helper()
	st, err := w.service(w.running()).Streams.Create(w.t.Context(), w.root, api.CreateStreamRequest{Name: name, Shards: partitions})
	if err != nil {
		w.t.Fatalf("creating topic %s: %v", name, err)
	}
	return st
}

// token issues a token and returns its secret.
func (w *world) token(scopes ...string) string {
	w.t.Helper()
	_, secret, err := w.service(w.running()).Tokens.Create(w.t.Context(), w.root, access.CreateRequest{Scopes: scopes})
	if err != nil {
		w.t.Fatalf("creating a token: %v", err)
	}
	return secret
}

// client is one Kafka connection. One goroutine uses it at a time.
type client struct {
	t       *testing.T
	conn    net.Conn
	frames  chan []byte // Closed when the connection ends.
	next    int32
	pending []sent
}

type sent struct {
	id      int32
	request kmsg.Request
}

// dial connects to a node.
func (w *world) dial(n *servicetest.Node) *client {
	w.t.Helper()
	return w.dialAddress(string(n.ID), 9092)
}

// dialAddress connects to a broker that a response has named. The host is the node's id.
func (w *world) dialAddress(host string, port int32) *client {
	w.t.Helper()
	conn, err := w.connect(w.t.Context(), "tcp", net.JoinHostPort(host, strconv.Itoa(int(port))))
	if err != nil {
		w.t.Fatal(err)
	}
	return newClient(w.t, conn)
}

func newClient(t *testing.T, conn net.Conn) *client {
	c := &client{t: t, conn: conn, frames: make(chan []byte, 4096)}
	t.Cleanup(c.close)
	go func() {
		defer close(c.frames)
		for {
			var size [4]byte
			if _, err := io.ReadFull(conn, size[:]); err != nil {
				return
			}
			frame := make([]byte, binary.BigEndian.Uint32(size[:]))
			if _, err := io.ReadFull(conn, frame); err != nil {
				return
			}
			c.frames <- frame
		}
	}()
	return c
}

func (c *client) close() { _ = c.conn.Close() }

// login authenticates with SASL PLAIN.
func (c *client) login(token string) {
	c.t.Helper()
	do[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	if r := do[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte("\x00user\x00" + token)}); r.ErrorCode != 0 {
		c.t.Fatalf("logging in: code %d", r.ErrorCode)
	}
}

// send writes a request in the version that it has, and does not wait for the response.
func (c *client) send(r kmsg.Request) {
	c.t.Helper()
	c.next++
	if p, ok := r.(*kmsg.ProduceRequest); !ok || p.Acks != 0 {
		c.pending = append(c.pending, sent{c.next, r})
	}
	if _, err := c.conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, r, c.next)); err != nil {
		c.t.Fatalf("sending %s: %v", kmsg.NameForKey(r.Key()), err)
	}
}

// frame returns the next frame, or false if the server has closed the connection.
func (c *client) frame() ([]byte, bool) {
	c.t.Helper()
	select {
	case frame, ok := <-c.frames:
		return frame, ok
	case <-time.After(10 * time.Minute):
		c.t.Fatal("the server neither answered nor closed the connection")
		return nil, false
	}
}

// answered reports whether a response has arrived once all goroutines are blocked.
func (c *client) answered() bool {
	synctest.Wait()
	return len(c.frames) > 0
}

// wantClosed fails the test unless the server closes the connection without another response.
func (c *client) wantClosed() {
	c.t.Helper()
	if frame, ok := c.frame(); ok {
		c.t.Fatalf("got a response of %d bytes, want a closed connection", len(frame))
	}
}

// receive returns the response to the oldest unanswered request.
func receive[R kmsg.Response](c *client) R {
	c.t.Helper()
	want := c.pending[0]
	c.pending = c.pending[1:]
	name := kmsg.NameForKey(want.request.Key())
	frame, ok := c.frame()
	if !ok {
		c.t.Fatalf("the server closed the connection instead of answering %s", name)
	}
	if id := int32(binary.BigEndian.Uint32(frame)); id != want.id {
		c.t.Fatalf("correlation id of the response to %s = %d, want %d", name, id, want.id)
	}
	response, body := want.request.ResponseKind(), frame[4:]
	if response.IsFlexible() && kmsg.Key(response.Key()) != kmsg.ApiVersions {
		body = body[1:]
	}
	if err := response.ReadFrom(body); err != nil {
		c.t.Fatalf("decoding the response to %s: %v", name, err)
	}
	return response.(R)
}

// do sends a request and returns its response.
func do[R kmsg.Response](c *client, r kmsg.Request) R {
	c.t.Helper()
	c.send(r)
	return receive[R](c)
}
