package http

import (
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/varve-io/varve/meta"
)

// annotateSpan adds the stream to the request's span, if it has one. failure is the status of an
// error, or 0.
func (x *exchange) annotateSpan(failure int) {
	span := trace.SpanFromContext(x.r.Context())
	if !span.IsRecording() {
		return
	}
	if name, err := meta.ParseStreamName(x.name); err == nil {
		span.SetAttributes(attribute.String("varve.stream", name.String()))
	}
	if failure != 0 {
		span.SetAttributes(attribute.Int("http.response.status_code", failure))
	}
	if failure >= 500 { // By OpenTelemetry's convention, a client's mistake is no error of a server span.
		span.SetStatus(codes.Error, "")
	}
}
