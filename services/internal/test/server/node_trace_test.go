package server_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// traceCollector is an OTLP collector that keeps what it is sent.
type traceCollector struct {
	collector.UnimplementedTraceServiceServer
	mu  sync.Mutex
	all collector.ExportTraceServiceRequest
}

func (c *traceCollector) Export(_ context.Context, r *collector.ExportTraceServiceRequest) (*collector.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	proto.Merge(&c.all, r)
	return &collector.ExportTraceServiceResponse{}, nil
}

func (c *traceCollector) serveHTTP(t *testing.T) string {
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var request collector.ExportTraceServiceRequest
		body, err := io.ReadAll(r.Body)
		if err := errors.Join(err, proto.Unmarshal(body, &request)); err != nil || r.URL.Path != "/v1/traces" {
			t.Errorf("export to %s: %v", r.URL.Path, err)
		}
		_, _ = c.Export(r.Context(), &request)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func (c *traceCollector) serveGRPC(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	collector.RegisterTraceServiceServer(s, c)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	return "http://" + l.Addr().String()
}

// spans returns the received spans by the id of their parent, and the whole export as bytes.
func (c *traceCollector) spans() (byParent map[string]*otlp.Span, raw []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	byParent = map[string]*otlp.Span{}
	for _, r := range c.all.GetResourceSpans() {
		for _, scope := range r.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				byParent[hex.EncodeToString(s.GetParentSpanId())] = s
			}
		}
	}
	raw, _ = proto.Marshal(&c.all)
	return byParent, raw
}

// clearTraceVariables keeps the settings of the machine out of a test.
func clearTraceVariables(t *testing.T) {
	for _, name := range []string{
		"SDK_DISABLED", "TRACES_EXPORTER", "EXPORTER_OTLP_ENDPOINT", "EXPORTER_OTLP_TRACES_ENDPOINT", "EXPORTER_OTLP_PROTOCOL", "EXPORTER_OTLP_TRACES_PROTOCOL",
	} {
		t.Setenv("OTEL_"+name, "")
	}
}

func TestTracesFollowRequestsAcrossBrokers(t *testing.T) {
	clearTraceVariables(t)
	const traceID, secret = "0af7651916cd43dd8448eb211c80319c", "confidential"
	encoded := base64.StdEncoding.EncodeToString([]byte(secret))
	spans := &traceCollector{}
	// The exporter needs a real socket, so the cluster runs in real time.
	c := nodetest.Start(t, nodetest.Options{Brokers: 2, Flags: []string{"--otlp-endpoint=" + spans.serveHTTP(t)}})
	id := c.Create("default/traced", 1)[0]
	c.Append(id, secret)
	leader, follower := c.Leader(id), c.Nodes[0].Client
	if leader == c.Nodes[0] {
		follower = c.Nodes[1].Client
	}
	post := func(parent, relayTo, stream string, want int) {
		body := `{"stream": "` + stream + `", "records": [{"key": "` + encoded + `", "value": "` + encoded + `"}]}`
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, follower.URL+"/varve.v1.StreamService/Append?x="+secret, strings.NewReader(body))
		r.RequestURI, r.Close = "", true
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("Cookie", secret)
		r.Header.Set("Traceparent", "00-"+traceID+"-"+parent+"-01")
		r.Header.Set("Varve-Relay", relayTo)
		response, err := follower.HTTP1.Do(r)
		if err != nil || response.Body.Close() != nil || response.StatusCode != want {
			t.Fatalf("append: %+v, %v; want status %d", response, err, want)
		}
	}
	const forwarded, relayed, refused = "1111111111111111", "2222222222222222", "3333333333333333"
	post(forwarded, "", "default/traced", http.StatusOK)
	post(relayed, string(leader.ID), "default/traced", http.StatusOK)
	post(refused, "", "not a name "+secret, http.StatusBadRequest)
	const plain = "4444444444444444"
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, follower.URL+"/v1/stream/traced?x="+secret, strings.NewReader(secret))
	r.RequestURI, r.Close = "", true
	r.Header.Set("Traceparent", "00-"+traceID+"-"+plain+"-01")
	if response, err := follower.HTTP1.Do(r); err != nil || response.Body.Close() != nil || response.StatusCode != http.StatusBadRequest {
		t.Fatalf("append without a content type: %+v, %v; want status 400", response, err)
	}
	for _, n := range c.Nodes { // A server sends its last spans when it stops.
		if err := n.Stop(); err != nil {
			t.Errorf("stopping broker %s: %v", n.ID, err)
		}
	}

	byParent, raw := spans.spans()
	for _, parent := range []string{forwarded, relayed} {
		first := byParent[parent]
		second := byParent[hex.EncodeToString(first.GetSpanId())]
		if first == nil || second.GetName() != "varve.v1.StreamService/Append" || hex.EncodeToString(second.GetTraceId()) != traceID || !strings.Contains(second.String(), "default/traced") {
			t.Errorf("spans below %s are %v and %v, want one on each broker, with the stream on the leader's", parent, first, second)
		}
	}
	if s := byParent[refused]; !strings.Contains(s.String(), "invalid_argument") {
		t.Errorf("span of a refused call = %v, want its error code", s)
	}
	if s := byParent[plain]; s.GetName() != "POST /v1/stream/" || !strings.Contains(s.String(), "default/traced") || !strings.Contains(s.String(), "http.response.status_code") {
		t.Errorf("span of a refused request over plain HTTP = %v, want its method, stream and status", s)
	}
	if bytes.Contains(raw, []byte(secret)) || bytes.Contains(raw, []byte(encoded)) {
		t.Error("a span contains a record, a header, a URL or an error message")
	}
}

func TestTracerSettings(t *testing.T) {
	// HTTP and GRPC in a value stand for the collector's URLs.
	for _, c := range []struct{ name, flag, env, want string }{
		{"nothing is set", "", "", "off"},
		{"the flag has the path", "HTTP/v1/traces", "", "sent"},
		{"the general variable", "", "EXPORTER_OTLP_ENDPOINT=HTTP", "sent"},
		{"the variable for traces", "", "EXPORTER_OTLP_TRACES_ENDPOINT=HTTP/v1/traces", "sent"},
		{"the flag overrides the variable", "HTTP", "EXPORTER_OTLP_ENDPOINT=GRPC", "sent"},
		{"gRPC by flag", "GRPC", "EXPORTER_OTLP_PROTOCOL=grpc", "sent"},
		{"gRPC by variables", "", "EXPORTER_OTLP_ENDPOINT=GRPC EXPORTER_OTLP_PROTOCOL=grpc", "sent"},
		{"the sampler takes nothing", "HTTP", "TRACES_SAMPLER=always_off", "unsent"},
		{"the SDK is disabled", "HTTP", "SDK_DISABLED=true", "off"},
		{"the exporter is none", "", "EXPORTER_OTLP_ENDPOINT=HTTP TRACES_EXPORTER=none", "off"},
		{"no scheme", "localhost:4318", "", "error"},
		{"an unsupported protocol", "HTTP", "EXPORTER_OTLP_PROTOCOL=http/json", "error"},
	} {
		t.Run(c.name, func(t *testing.T) {
			clearTraceVariables(t)
			spans := &traceCollector{}
			urls := strings.NewReplacer("HTTP", spans.serveHTTP(t), "GRPC", spans.serveGRPC(t))
			for setting := range strings.FieldsSeq(c.env) {
				name, value, _ := strings.Cut(setting, "=")
				t.Setenv("OTEL_"+name, urls.Replace(value))
			}
			cfg := run.Config{OTLPEndpoint: urls.Replace(c.flag)}
			tracer, stop, err := cfg.Tracer(t.Context(), "test", slog.New(slog.DiscardHandler), prometheus.NewRegistry())
			got := "off"
			if tracer != nil {
				_, span := tracer.Start(t.Context(), "call")
				span.End()
				got = "unsent"
			}
			stop()
			if received, _ := spans.spans(); len(received) > 0 {
				got = "sent"
			} else if err != nil {
				got = "error"
			}
			if got != c.want {
				t.Errorf("outcome = %s (error %v), want %s", got, err, c.want)
			}
		})
	}
}
