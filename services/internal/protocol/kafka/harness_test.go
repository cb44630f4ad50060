package kafka_test

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
)

// settings shape a test's cluster. The zero value is one broker with the product's defaults.
type settings struct {
	brokers      int
	flags        []string
	tokens       bool // Connections must log in; see world.token.
	logger       *slog.Logger
	socketBuffer int
	latency      *nodetest.Latency

	// These run before each start of a broker.
	kv     func(node.CatalogStore) node.CatalogStore
	store  func(*tiering.Options)
	api    func(*node.APIOptions)
	kafka  func(*kafka.Options)
	server func(*kafka.Server)
}

func (s settings) options() nodetest.Options {
	return nodetest.Options{
		Brokers: s.brokers, Flags: s.flags, Tokens: s.tokens, Logger: s.logger, SocketBuffer: s.socketBuffer, Latency: s.latency,
		Tune: func(_ *nodetest.Node, o *node.Options) {
			o.TuneStore, o.TuneAPI, o.TuneKafka = s.store, s.api, s.kafka
			if s.kv != nil {
				o.KV = s.kv(o.KV.(node.CatalogStore))
			}
			if s.server != nil {
				o.Built = func(p node.Parts) { s.server(p.Kafka) }
			}
		},
	}
}

// withInstantBucket is for tests that need every page in one fetch. A fetch does not wait long for further pages.
func withInstantBucket(s settings) settings {
	s.latency = new(nodetest.Latency)
	return s
}

// world is a cluster in which the namespace "default" exists, and creates no stream on first use.
type world struct {
	*nodetest.Cluster
	t        *testing.T
	settings settings
	root     api.Caller // It has every right.
}

// bubble runs a test in a synctest bubble.
func bubble(t *testing.T, s settings, f func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, startWorld(t, s)) })
}

func startWorld(t *testing.T, s settings) *world {
	t.Helper()
	return worldOf(t, s, nodetest.New(t, s.options()))
}

// worldOf starts a new cluster that has the options of s.
func worldOf(t *testing.T, s settings, c *nodetest.Cluster) *world {
	t.Helper()
	c.Start()
	w := &world{Cluster: c, t: t, settings: s, root: api.Caller{Principal: access.Bearer(c.RootToken)}}
	_, err := w.Any().API.Namespaces.Create(t.Context(), w.root, streamapi.CreateNamespaceRequest{Name: meta.DefaultNamespace})
	if err != nil && !errors.Is(err, meta.ErrExists) {
		t.Fatal(err)
	}
	return w
}

// revive starts a killed broker again, and waits until it serves Kafka clients.
func (w *world) revive(n *nodetest.Node) {
	w.t.Helper()
	n.Start()
	w.Settle()
}

// hostOf returns the host by which responses name a broker.
func hostOf(n *nodetest.Node) string {
	host, _, _ := strings.Cut(n.KafkaAddress, ":")
	return host
}

// createWith creates a stream of one shard.
func (w *world) createWith(name string, config api.StreamConfig) meta.ShardID {
	w.t.Helper()
	request := streamapi.CreateConfiguredRequest{Name: name, Shards: 1, Config: config}
	st, err := w.Any().API.Streams.CreateConfigured(w.t.Context(), w.root, request)
	if err != nil {
		w.t.Fatalf("creating stream %s: %v", name, err)
	}
	return st.Shard(0)
}

func streamRef(id meta.ShardID) api.StreamRef {
	return api.StreamRef{Name: id.Stream.String(), Incarnation: &id.Incarnation}
}

// appendBatch appends an encoded batch, also through a change of leader.
func (w *world) appendBatch(id meta.ShardID, ack recordapi.Ack, data []byte) error {
	s, ctx := w.Any().API, w.t.Context()
	policy := api.RetryPolicy{Patience: nodetest.Patience, Retries: prometheus.NewCounter(prometheus.CounterOpts{Name: "retries"})}
	if info, err := batch.Check(data); err == nil && info.Producer.Idempotent() {
		policy.Effect = api.Idempotent
	}
	return s.Retry(ctx, policy, func() error {
		_, err := s.Records.Append(ctx, w.root, recordapi.AppendRequest{Stream: streamRef(id), Shard: &id.Shard, Batch: slices.Clone(data), Ack: ack})
		return err
	})
}

// createTopic creates a stream in the default namespace. Its Shard method gives the shards' ids.
func (w *world) createTopic(name string, partitions uint32) api.Stream {
	w.t.Helper()
	st, err := w.Any().API.Streams.Create(w.t.Context(), w.root, streamapi.CreateStreamRequest{Name: name, Shards: partitions})
	if err != nil {
		w.t.Fatalf("creating topic %s: %v", name, err)
	}
	return st
}

// token issues a token and returns its secret.
func (w *world) token(scopes ...string) string {
	w.t.Helper()
	_, secret, err := w.Any().API.Tokens.Create(w.t.Context(), w.root, access.CreateRequest{Scopes: scopes})
	if err != nil {
		w.t.Fatalf("creating a token: %v", err)
	}
	return secret
}

// client is one Kafka connection. One goroutine uses it at a time.
type client struct {
	t       *testing.T
	conn    *nodetest.KafkaConn
	frames  chan []byte // Closed when the connection ends.
	pending []sent
}

type sent struct {
	id      int32
	request kmsg.Request
}

// dial connects to a node.
func (w *world) dial(n *nodetest.Node) *client {
	w.t.Helper()
	c := &client{t: w.t, conn: n.DialKafka(), frames: make(chan []byte, 4096)}
	w.t.Cleanup(c.close)
	go func() {
		defer close(c.frames)
		for {
			frame, err := c.conn.ReadFrame()
			if err != nil {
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
	id, err := c.conn.Send(r)
	if err != nil {
		c.t.Fatalf("sending %s: %v", kmsg.NameForKey(r.Key()), err)
	}
	if p, ok := r.(*kmsg.ProduceRequest); !ok || p.Acks != 0 {
		c.pending = append(c.pending, sent{id, r})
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
	response, err := nodetest.DecodeKafka(want.request, want.id, frame)
	if err != nil {
		c.t.Fatal(err)
	}
	return response.(R)
}

// do sends a request and returns its response.
func do[R kmsg.Response](c *client, r kmsg.Request) R {
	c.t.Helper()
	c.send(r)
	return receive[R](c)
}
