package server_test

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/node"
	varvehttp "github.com/varve-io/varve/services/internal/protocol/http"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const (
	asText = "Content-Type: text/plain"
	asJSON = "Content-Type: application/json"
)

// settings shape a test's cluster. The zero value is one broker with the product's defaults.
type settings struct {
	brokers int
	flags   []string
	tokens  bool
	memory  int64 // The limit of each broker's pool, which may be lower than any flag allows.
}

// socketBuffer is small, so that the broker soon has to wait for a client that does not read.
const socketBuffer = 32 << 10

// world is a cluster in which the namespace "default" exists, and creates no stream on first use.
type world struct {
	*nodetest.Cluster
	t      *testing.T
	fronts []*front   // In the order of the nodes.
	root   api.Caller // It has every right.
}

// front is a client of one broker. It presents no token unless a request has one.
type front struct {
	t      *testing.T
	node   *nodetest.Node
	client *http.Client
}

// bubble runs a test in a synctest bubble. It passes the first broker.
func bubble(t *testing.T, s settings, f func(t *testing.T, w *world, a *front)) {
	t.Helper()
	o := nodetest.Options{Brokers: s.brokers, Flags: s.flags, Tokens: s.tokens, SocketBuffer: socketBuffer}
	o.Tune = func(_ *nodetest.Node, o *node.Options) {
		o.TuneREST = func(o *varvehttp.Options) { o.MemoryLimit = cmp.Or(s.memory, o.MemoryLimit) }
	}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		w := worldOf(t, c)
		f(t, w, w.fronts[0])
	})
}

// worldOf prepares a running cluster.
func worldOf(t *testing.T, c *nodetest.Cluster) *world {
	t.Helper()
	w := &world{Cluster: c, t: t, root: api.Caller{Principal: access.Bearer(c.RootToken)}}
	_, err := w.Any().API.Namespaces.Create(t.Context(), w.root, streamapi.CreateNamespaceRequest{Name: meta.DefaultNamespace})
	if !errors.Is(err, meta.ErrExists) {
		check(t, err)
	}
	for _, n := range w.Nodes {
		w.fronts = append(w.fronts, &front{t: t, node: n, client: n.ClientWith("").HTTP1})
	}
	return w
}

// useHTTP2 makes all further requests share one HTTP/2 connection.
func (f *front) useHTTP2() {
	f.client.CloseIdleConnections()
	transport := &http.Transport{DialContext: f.client.Transport.(*http.Transport).DialContext, Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	transport.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 16 << 10} // A reader that does not read soon stalls.
	f.client.Transport = transport
}

// awaitHibernation waits until the first shard of a stream hibernates.
func (w *world) awaitHibernation(name string) {
	w.t.Helper()
	id := w.shard(name)
	w.Within(4*time.Minute, "the shard hibernates", func() bool { return w.Hibernates(id) })
	w.Settle()
}

// shard returns the first shard of a stream.
func (w *world) shard(name string) meta.ShardID {
	w.t.Helper()
	st, err := w.fronts[0].node.API.Streams.Get(w.t.Context(), w.root, name)
	check(w.t, err)
	return st.Shard(0)
}

// send sends a request such as "GET chat?offset=-1". Each header has the form "Name: value".
func (f *front) send(request, body string, headers ...string) *http.Response {
	f.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(f.t.Context(), method, "http://"+f.node.Address+"/v1/stream/"+target, strings.NewReader(body))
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
	families, err := f.node.Registry.Gather()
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
	for deadline := time.Now().Add(nodetest.Patience); got.Len() < len(want) && time.Now().Before(deadline); {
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
	deadline := time.Now().Add(nodetest.Patience)
	for name, data := s.event(); name != ""; name, data = s.event() {
		if name == "data" || time.Now().After(deadline) {
			s.t.Fatalf("got the event %q %.100q, want the end of the response", name, data)
		}
	}
}
