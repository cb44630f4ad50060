package connect

import (
	"context"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// plainStreams is the path of the streams that package http serves.
const plainStreams = "/v1/stream/"

// Traced gives each call, session and link a span, which continues the trace that the request's
// traceparent header names. With a nil tracer it returns next itself.
//
// A span holds only names that the server has validated, and error codes. Headers, URLs, records
// and error messages stay out, because they can contain secrets and users' data.
func Traced(tracer trace.Tracer, next http.Handler) http.Handler {
	if tracer == nil {
		return next
	}
	names := spanNames()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == peer.CallPath { // Each call on the link gets its own span.
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), tracerKey{}, tracer)))
			return
		}
		name, ok := names[r.URL.Path]
		if strings.HasPrefix(r.URL.Path, segments) {
			name, ok = "GET "+segments, true
		} else if strings.HasPrefix(r.URL.Path, plainStreams) {
			name, ok = names[r.Method+" "+plainStreams]
		}
		if !ok {
			next.ServeHTTP(w, r)
			return
		}
		ctx := propagation.TraceContext{}.Extract(r.Context(), propagation.HeaderCarrier(r.Header))
		ctx, span := tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(
			attribute.Bool("varve.forwarded", r.Header.Get(forwardedHeader) != ""),
		))
		defer span.End()
		r = r.Clone(ctx)
		injectTrace(r) // A relayed request is passed on with its headers.
		next.ServeHTTP(w, r)
	})
}

// spanNames maps the paths that are traced to the names of their spans.
func spanNames() map[string]string {
	names := map[string]string{link.AppendPath: "GET " + link.AppendPath}
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete} {
		names[method+" "+plainStreams] = method + " " + plainStreams
	}
	protoregistry.GlobalFiles.RangeFilesByPackage("varve.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			if s.Name() == "PeerService" { // Its streams last as long as the brokers do.
				continue
			}
			for j := range s.Methods().Len() {
				name := string(s.FullName()) + "/" + string(s.Methods().Get(j).Name())
				names["/"+name] = name
			}
		}
		return true
	})
	delete(names, varvev1connect.HealthServiceGetBrokerHealthProcedure) // Every scrape calls it on every broker.
	delete(names, peerpb.LoadPeerServiceGetShardLoadProcedure)          // The controller calls it periodically.
	return names
}

// injectTrace names the span of a request's context in its headers, if there is one.
func injectTrace(r *http.Request) {
	propagation.TraceContext{}.Inject(r.Context(), propagation.HeaderCarrier(r.Header))
}

// tracerKey is the key of the tracer in the context of a link for calls.
type tracerKey struct{}

// The names of the W3C headers, as package propagation spells them.
const traceParent, traceState = "traceparent", "tracestate"

// injectCallTrace is [injectTrace] for a call on a link.
func injectCallTrace(ctx context.Context, h *peer.CallHeader) {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	h.TraceParent, h.TraceState = carrier[traceParent], carrier[traceState]
}

// startCallSpan gives a call on a link the span that [Traced] gives its Connect call.
func startCallSpan(ctx context.Context, tracer trace.Tracer, procedure string, h *peer.CallHeader) (context.Context, trace.Span) {
	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{traceParent: h.TraceParent, traceState: h.TraceState})
	forwarded := trace.WithAttributes(attribute.Bool("varve.forwarded", true))
	return tracer.Start(ctx, strings.TrimPrefix(procedure, "/"), trace.WithSpanKind(trace.SpanKindServer), forwarded)
}

// annotateSpan adds a call's stream and outcome to its span. The request is nil for a session.
func annotateSpan(ctx context.Context, request any, err error) {
	span := trace.SpanFromContext(ctx)
	if !span.IsRecording() {
		return
	}
	if r, ok := request.(interface{ GetStream() string }); ok {
		if name, err := meta.ParseStreamName(r.GetStream()); err == nil {
			span.SetAttributes(attribute.String("varve.stream", name.String()))
		}
	}
	if err == nil {
		return
	}
	code := connect.CodeOf(err)
	span.SetAttributes(attribute.String("rpc.connect_rpc.error_code", code.String()))
	switch code { // By OpenTelemetry's convention, a client's mistake is no error of a server span.
	case connect.CodeUnknown, connect.CodeDeadlineExceeded, connect.CodeUnimplemented, connect.CodeInternal, connect.CodeUnavailable, connect.CodeDataLoss:
		span.SetStatus(codes.Error, code.String())
	}
}
