package rest_test

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/infra/loopback"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/access"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/budget"
	"github.com/varve-io/varve/services/internal/edge"
	"github.com/varve-io/varve/services/internal/peer"
	"github.com/varve-io/varve/services/internal/rest"
	"github.com/varve-io/varve/services/servicetest"
)

const (
	asText = "Content-Type: text/plain"
	asJSON = "Content-Type: application/json"
)

// settings shape a test's cluster. The zero value is one broker without tokens.
type settings struct {
	brokers int
	tokens  bool
	memory  int64 // The limit of each broker's pool.
	node    servicetest.Options
}

// world is a cluster on networks in memory. The namespace "default" exists, and creates no stream on
// first use.
type world struct {
	*servicetest.Cluster
	t      *testing.T
	ports  map[string]*loopback.Network // By address.
	fronts []*front                     // In the order of the nodes.
	root   access.Principal             // It has every right.
	memory int64
}

// front is the protocols of one node.
type front struct {
	t        *testing.T
	node     *servicetest.Node
	api      *api.Service
	rest     *rest.Server
	registry *prometheus.Registry
	memory   budget.Pool
	client   *http.Client
	stop     func()
}

// bubble runs a test in a synctest bubble. It passes the first broker.
func bubble(t *testing.T, s settings, f func(t *testing.T, w *world, a *front)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := startWorld(t, s)
		f(t, w, w.fronts[0])
	})
}

func startWorld(t *testing.T, s settings) *world {
	t.Helper()
	w := &world{t: t, ports: map[string]*loopback.Network{}, memory: s.memory}
	w.Cluster = servicetest.StartCluster(t, max(s.brokers, 1), s.node, func(_ int, o *servicetest.Options) {
		o.Advertise = string(o.ID) + ":7000"
		w.ports[o.Advertise] = &loopback.Network{}
	})
	if _, err := w.Nodes[0].Catalog.CreateNamespace(t.Context(), meta.DefaultNamespace, catalog.NamespaceConfig{}, ""); err != nil && api.Classify(err).Class != api.ClassExists {
		t.Fatal(err)
	}
	if s.tokens {
		w.root = access.Bearer(access.NewSecret())
	}
	for _, n := range w.Nodes {
		w.fronts = append(w.fronts, w.openFront(n))
	}
	time.Sleep(3 * time.Second) // The brokers find each other and elect a controller.
	return w
}

func (w *world) connect(ctx context.Context, network, address string) (net.Conn, error) {
	return w.ports[address].Dial(ctx, network, address)
}

func (w *world) openFront(n *servicetest.Node) *front {
	ctx, cancel := context.WithCancel(context.Background())
	logger := slog.New(slog.DiscardHandler)
	f := &front{t: w.t, node: n, registry: prometheus.NewRegistry(), client: &http.Client{Transport: &http.Transport{DialContext: w.connect}}}
	var tasks sync.WaitGroup
	var authority *access.Authority
	if w.root.Token() != "" {
		authority = access.New(access.Options{Broker: n.ID, Logger: logger, Now: time.Now})
		check(w.t, authority.Open(ctx, n.Catalog))
		check(w.t, authority.Bootstrap(ctx, w.t.TempDir(), w.root.Token()))
		tasks.Go(func() { _ = authority.Run(ctx) })
	}
	dialer := peer.NewDialer(peer.DialOptions{DialContext: w.connect, Credential: func() string { return authority.Broker().Token() }})
	peers := edge.NewPeers(dialer)
	f.api = api.New(api.Options{Broker: n.Broker, Catalog: n.Catalog, Peers: peers, Authority: authority, Logger: logger, Now: n.Now})
	connect := edge.New(edge.Options{Service: f.api, Peers: peers, Logger: logger})
	mux := http.NewServeMux()
	mux.Handle("/", connect.Handler())
	f.rest = rest.New(rest.Options{Service: f.api, Logger: logger, Registry: f.registry, Memory: &f.memory, MemoryLimit: w.memory})
	mux.Handle("/v1/stream/", f.rest)
	web, port := edge.HTTP(mux, logger), w.ports[n.Advertise].Listen()
	tasks.Go(func() { f.api.QuotaRegistry().Run(ctx) })
	tasks.Go(func() { _ = web.Serve(port) })
	f.stop = sync.OnceFunc(func() {
		cancel()
		_ = web.Close()
		connect.Drain()
		tasks.Wait()
		dialer.CloseIdleConnections()
		f.client.CloseIdleConnections()
	})
	w.t.Cleanup(f.stop)
	return f
}

// useHTTP2 makes all further requests share one HTTP/2 connection.
func (f *front) useHTTP2() {
	f.client.CloseIdleConnections()
	transport := &http.Transport{DialContext: f.client.Transport.(*http.Transport).DialContext, Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	transport.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 16 << 10} // A reader that does not read soon stalls.
	f.client.Transport = transport
}

// kill ends a broker as a crash would.
func (f *front) kill() {
	f.node.Kill()
	f.stop()
}

// shard returns the first shard of a stream.
func (w *world) shard(name string) meta.ShardID {
	w.t.Helper()
	st, err := w.fronts[0].api.Streams.Get(w.t.Context(), w.root, name)
	check(w.t, err)
	return st.Shard(0)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// send sends a request such as "GET chat?offset=-1". Each header has the form "Name: value".
func (f *front) send(request, body string, headers ...string) *http.Response {
	f.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(f.t.Context(), method, "http://"+f.node.Advertise+"/v1/stream/"+target, strings.NewReader(body))
	check(f.t, err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	response, err := f.client.Do(r)
	check(f.t, err)
	f.t.Cleanup(func() { _ = response.Body.Close() })
	return response
}

// reply is a complete response.
type reply struct {
	http.Header
	body string
}

func (r reply) next() string { return r.Get("Stream-Next-Offset") }

// want sends a request that must get a status.
func (f *front) want(status int, request, body string, headers ...string) reply {
	f.t.Helper()
	response := f.send(request, body, headers...)
	text, err := io.ReadAll(response.Body)
	check(f.t, err)
	if response.StatusCode != status {
		f.t.Fatalf("%s %.100q: status %d (%.300s), want %d", request, headers, response.StatusCode, text, status)
	}
	return reply{response.Header, string(text)}
}

// wantBody sends a GET request that must get a body.
func (f *front) wantBody(target, body string, headers ...string) reply {
	f.t.Helper()
	r := f.want(http.StatusOK, "GET "+target, "", headers...)
	if r.body != body {
		f.t.Fatalf("GET %s = %.300q, want %.300q", target, r.body, body)
	}
	return r
}

// metric returns the sum of a counter's or a gauge's series that have a label value, or of all if it is "".
func (f *front) metric(name, label string) (sum float64) {
	f.t.Helper()
	families, err := f.registry.Gather()
	check(f.t, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == name && (label == "" || m.GetLabel()[0].GetValue() == label) {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

// eventSource parses an SSE response as a browser does. It reads only when it is asked to.
type eventSource struct {
	t      *testing.T
	lines  *bufio.Reader
	lastID string
	retry  bool // The server has sent a retry line.
}

func (f *front) follow(target string, headers ...string) *eventSource {
	f.t.Helper()
	response := f.send("GET "+target+"&live=sse", "", headers...)
	if kind := response.Header.Get("Content-Type"); response.StatusCode != http.StatusOK || kind != "text/event-stream" {
		f.t.Fatalf("following %s: status %d and type %q, want an event stream", target, response.StatusCode, kind)
	}
	return &eventSource{t: f.t, lines: bufio.NewReader(response.Body)}
}

// event returns the next event, or "" as its name when the response ends. A heartbeat has the name ":".
func (s *eventSource) event() (name, data string) {
	var lines []string
	for id := s.lastID; ; {
		line, err := s.lines.ReadString('\n')
		if err != nil {
			return "", ""
		}
		field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		switch value = strings.TrimPrefix(value, " "); {
		case line == "\n":
			s.lastID = id
			return name, strings.Join(lines, "\n")
		case field == "":
			name = ":"
		case field == "event":
			name = value
		case field == "data":
			lines = append(lines, value)
		case field == "id":
			id = value
		case field == "retry":
			s.retry = true
		}
	}
}

// wantData reads data events until they add up to a text.
func (s *eventSource) wantData(want string) {
	s.t.Helper()
	var got strings.Builder
	for deadline := time.Now().Add(servicetest.Patience); got.Len() < len(want) && time.Now().Before(deadline); {
		if name, data := s.event(); name == "data" {
			got.WriteString(data)
		} else if name == "" {
			break
		}
	}
	if got.String() != want {
		s.t.Fatalf("SSE data = %.100q (%d bytes), want %.100q (%d bytes)", got.String(), got.Len(), want, len(want))
	}
}

// wantEnd reads to the end of the response, which must come without more data.
func (s *eventSource) wantEnd() {
	s.t.Helper()
	deadline := time.Now().Add(servicetest.Patience)
	for name, data := s.event(); name != ""; name, data = s.event() {
		if name == "data" || time.Now().After(deadline) {
			s.t.Fatalf("got the event %q %.100q, want the end of the response", name, data)
		}
	}
}
