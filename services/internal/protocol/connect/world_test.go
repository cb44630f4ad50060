package connect_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/infra/testkit/leak"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	varveconnect "github.com/varve-io/varve/services/internal/protocol/connect"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func TestMain(m *testing.M) { leak.Main(m, goleak.IgnoreCurrent()) }

// world is a cluster of one broker, with clients.
type world struct {
	*nodetest.Cluster
	*nodetest.Node
	t       testing.TB
	current atomic.Pointer[http.Handler]
	url     string
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
	http1   *http.Client
	http2   *http.Client

	streams  varvev1connect.StreamServiceClient
	catalog  varvev1connect.CatalogServiceClient
	clusters varvev1connect.ClusterServiceClient
	groups   varvev1connect.GroupServiceClient
}

// settings are what a test changes of the product's defaults.
type settings struct {
	flags        []string
	bucket       bucket.Bucket
	signer       bucket.Presigner
	now          func() time.Time
	uncached     bool  // Every read of the archive goes to the bucket.
	logBudget    int64 // It may be below the minimum of --wal-budget.
	socketBuffer int
	api          node.APIOptions      // Only Authorizer and Throttle are used.
	edge         varveconnect.Options // Only Write, Upload and Arriving are used.
}

// patientStop makes a stopping server wait for its clients for longer than a test waits for it.
func patientStop() []string { return []string{"--shutdown-timeout=1h"} }

func (s settings) tune(n *nodetest.Node, o *node.Options) {
	o.Now = s.now
	o.TuneAPI = func(o *node.APIOptions) {
		o.Authorizer = cmp.Or(s.api.Authorizer, o.Authorizer)
		o.Throttle = cmp.Or(s.api.Throttle, o.Throttle)
	}
	o.TuneEdge = func(o *varveconnect.Options) {
		o.Write = cmp.Or(s.edge.Write, o.Write)
		o.Upload = cmp.Or(s.edge.Upload, o.Upload)
		o.Arriving = cmp.Or(s.edge.Arriving, o.Arriving)
	}
	if s.signer != nil {
		nodetest.SignedBy(s.signer)(n, o)
	}
	if s.uncached {
		o.Config.CacheDisk = 0
		o.TuneStore = func(o *tiering.Options) { o.CacheBytes, o.ReadAhead = -1, -1 }
	}
	if s.logBudget > 0 {
		o.TuneBroker = func(o *broker.Options) { o.Log.Budget, o.Log.FileSize = s.logBudget, 1<<20 }
	}
}

// bubble runs a test in a synctest bubble, where only waiting takes time: a client
// or a server that is slow to run never meets a time-out.
func bubble(t *testing.T, s settings, f func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f(t, start(t, s))
	})
}

// setHandler replaces the server's handler, also while clients have requests in flight.
func (w *world) setHandler(h http.Handler) { w.current.Store(&h) }

func (w *world) handler() http.Handler { return *w.current.Load() }

func start(t testing.TB, s settings) *world {
	t.Helper()
	w := &world{t: t}
	w.Cluster = nodetest.Start(t, nodetest.Options{
		Flags: s.flags, Bucket: s.bucket, SocketBuffer: s.socketBuffer,
		Tune: func(n *nodetest.Node, o *node.Options) {
			s.tune(n, o)
			o.WrapHandler = func(h http.Handler) http.Handler {
				w.setHandler(h)
				return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) { w.handler().ServeHTTP(rw, r) })
			}
		},
	})
	w.Node = w.Nodes[0]
	c := w.Client
	w.url, w.dial, w.http1, w.http2 = c.URL, w.Dial, c.HTTP1, c.HTTP2
	w.streams, w.catalog, w.clusters, w.groups = c.Streams, c.Catalog, c.Cluster, c.Groups
	return w
}

// transports are the ways in which a client may speak.
func (w *world) transports() map[string]varvev1connect.StreamServiceClient {
	out := map[string]varvev1connect.StreamServiceClient{}
	for name, o := range map[string][]connect.ClientOption{
		"connect": nil, "json": {connect.WithProtoJSON()}, "grpc": {connect.WithGRPC()}, "grpc-web": {connect.WithGRPCWeb()},
	} {
		out[name+" on HTTP/2"] = varvev1connect.NewStreamServiceClient(w.http2, w.url, o...)
		if name != "grpc" {
			out[name+" on HTTP/1"] = varvev1connect.NewStreamServiceClient(w.http1, w.url, o...)
		}
	}
	return out
}

// make creates a stream over the wire, its namespace too.
func (w *world) make(name string, shards uint32) *varvev1.Stream {
	w.t.Helper()
	ns, _, _ := strings.Cut(name, "/")
	if _, err := w.catalog.CreateNamespace(w.Context(), &varvev1.CreateNamespaceRequest{Namespace: ns}); err != nil && connect.CodeOf(err) != connect.CodeAlreadyExists {
		w.t.Fatal(err)
	}
	out, err := w.catalog.CreateStream(w.Context(), &varvev1.CreateStreamRequest{Stream: name, Shards: shards, Settings: &varvev1.StreamSettings{MaxRecordBytes: proto.Uint64(4 << 20)}})
	if err != nil {
		w.t.Fatal(err)
	}
	return out.GetStream()
}

// put appends plain records, one batch.
func (w *world) put(name string, values ...string) *varvev1.AppendResponse {
	w.t.Helper()
	r := &varvev1.AppendRequest{Stream: name}
	for _, v := range values {
		r.Records = append(r.Records, &varvev1.Record{Value: []byte(v)})
	}
	out, err := w.streams.Append(w.Context(), r)
	if err != nil {
		w.t.Fatalf("append: %v", err)
	}
	return out
}

// archive appends plain records and waits until the bucket has them.
func (w *world) archive(name string, values ...string) {
	w.t.Helper()
	r := &varvev1.AppendRequest{Stream: name, Ack: varvev1.Ack_ACK_ARCHIVE}
	for _, v := range values {
		r.Records = append(r.Records, &varvev1.Record{Value: []byte(v)})
	}
	if _, err := w.streams.Append(w.Context(), r); err != nil {
		w.t.Fatalf("append: %v", err)
	}
}

func (w *world) read(r *varvev1.ReadRequest) *varvev1.ReadResponse {
	w.t.Helper()
	out, err := w.streams.Read(w.Context(), r)
	if err != nil {
		w.t.Fatalf("read: %v", err)
	}
	return out
}

// values reads a whole stream.
func (w *world) values(name string) []string {
	w.t.Helper()
	var out []string
	r := &varvev1.ReadRequest{Stream: name, Start: &varvev1.ReadRequest_FromStart{FromStart: true}}
	for {
		p := w.read(r)
		for _, rec := range p.GetRecords() {
			out = append(out, string(rec.GetValue()))
		}
		if p.GetNextOffset() == p.GetTail() {
			return out
		}
		r.Start = &varvev1.ReadRequest_Offset{Offset: p.GetNextOffset()}
	}
}

// detailOf returns an error's detail, or fails.
func detailOf(t testing.TB, err error) *varvev1.ErrorDetail {
	t.Helper()
	d := nodetest.Detail(err)
	if d == nil {
		t.Fatalf("%v has no detail", err)
	}
	return d
}

// refused checks an error's reason and that nothing was applied.
func refused(t testing.TB, err error, want varvev1.Reason) *varvev1.ErrorDetail {
	t.Helper()
	return nodetest.Refused(t, err, want)
}

func encode(t testing.TB, c batch.Compression, records ...batch.Record) []byte {
	t.Helper()
	return nodetest.Encode(t, c, records...)
}

// post sends a body as it is and returns the answer.
func (w *world) post(c *http.Client, path, contentType string, body io.Reader) (int, string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), nodetest.Patience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, w.url+path, body)
	if err != nil {
		w.t.Fatal(err)
	}
	r.Header.Set("Content-Type", contentType)
	out, err := c.Do(r)
	if err != nil {
		w.t.Fatal(err)
	}
	defer out.Body.Close()
	b, err := io.ReadAll(out.Body)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		w.t.Fatal(err)
	}
	return out.StatusCode, string(b)
}

// cold waits until the stream's first record comes from the bucket. The node must
// have been started with settings.uncached.
func (w *world) cold(name string) {
	w.t.Helper()
	w.Eventually("reads from the bucket", func() bool {
		before := w.Faults.Count(fault.Get)
		w.read(&varvev1.ReadRequest{Stream: name, Start: &varvev1.ReadRequest_FromStart{FromStart: true}, MaxRecords: proto.Uint64(1)})
		return w.Faults.Count(fault.Get) > before
	})
}
