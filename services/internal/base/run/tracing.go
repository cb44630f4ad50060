package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// traceFlushWait is how long a stopping server waits for the collector to take the last spans.
const traceFlushWait = 2 * time.Second

// Tracer starts the export of traces, if --otlp-endpoint or the OTEL_ variables name a collector.
// Otherwise the tracer is nil and nothing runs. The caller must call stop, which sends the spans
// that are still queued.
func (c *Config) Tracer(ctx context.Context, version string, logger *slog.Logger, metrics prometheus.Registerer) (_ trace.Tracer, stop func(), err error) {
	exporter, err := traceExporter(ctx, c.OTLPEndpoint)
	if exporter == nil || err != nil {
		return nil, func() {}, err
	}
	identity, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(
		attribute.String("service.name", "varve"), attribute.String("service.version", version), attribute.String("service.instance.id", c.Broker),
	), resource.WithFromEnv())
	if err != nil {
		logger.Warn("OTEL_RESOURCE_ATTRIBUTES is partly ignored: it must be a list of KEY=VALUE")
	}
	dropped := prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_trace_export_failures_total", Help: "Batches of spans that the collector did not accept."})
	metrics.MustRegister(dropped)
	provider := sdktrace.NewTracerProvider(
		sdktrace.WithResource(identity), sdktrace.WithBatcher(&reportingExporter{SpanExporter: exporter, logger: logger, failures: dropped}),
	)
	return provider.Tracer("github.com/varve-io/varve"), func() {
		ctx, cancel := context.WithTimeout(context.Background(), traceFlushWait)
		defer cancel()
		if provider.Shutdown(ctx) != nil {
			_ = exporter.Shutdown(ctx) // This cancels the export that is still in progress.
		}
	}, nil
}

// traceExporter returns the configured exporter, or nil if tracing is off. The exporters read
// headers, certificates, compression and timeouts from the environment themselves.
func traceExporter(ctx context.Context, flag string) (sdktrace.SpanExporter, error) {
	setting := func(name string) string {
		return cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), os.Getenv("OTEL_EXPORTER_OTLP_"+name))
	}
	endpoint := cmp.Or(flag, setting("ENDPOINT"))
	if endpoint == "" || strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true") || flag == "" && os.Getenv("OTEL_TRACES_EXPORTER") == "none" {
		return nil, nil
	}
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		// The value is not repeated, because it may hold a password.
		return nil, &UsageError{errors.New("--otlp-endpoint or OTEL_EXPORTER_OTLP_ENDPOINT must be an http:// or https:// URL, such as http://localhost:4318")}
	}
	switch protocol := cmp.Or(setting("PROTOCOL"), "http/protobuf"); protocol {
	case "http/protobuf":
		if flag == "" {
			return otlptracehttp.New(ctx)
		}
		if !strings.HasSuffix(u.Path, "/v1/traces") {
			u.Path = strings.TrimSuffix(u.Path, "/") + "/v1/traces"
		}
		return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(u.String()))
	case "grpc":
		if flag == "" {
			return otlptracegrpc.New(ctx)
		}
		return otlptracegrpc.New(ctx, otlptracegrpc.WithEndpointURL(flag))
	default:
		return nil, &UsageError{fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL is %q: it must be http/protobuf or grpc", protocol)}
	}
}

// reportingExporter counts failed exports and logs the first of each series. Without it they would
// go to OpenTelemetry's global handler, which writes unstructured lines.
type reportingExporter struct {
	sdktrace.SpanExporter
	logger   *slog.Logger
	failures prometheus.Counter
	failing  atomic.Bool
}

// ExportSpans implements sdktrace.SpanExporter.
func (e *reportingExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := e.SpanExporter.ExportSpans(ctx, spans)
	if failedBefore := e.failing.Swap(err != nil); err != nil {
		e.failures.Inc()
		if !failedBefore {
			e.logger.Warn("cannot send traces, so spans are dropped; check the collector and --otlp-endpoint", "error", err)
		}
	}
	return nil
}
