package run

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/varve-io/varve/services/internal/base/unit"
)

// Logger makes the process's structured logger on w. Level is debug, info, warn
// or error; format is text or json.
func Logger(w io.Writer, level, format string) (*slog.Logger, error) {
	options := &slog.HandlerOptions{}
	var l slog.Level
	name := strings.ToLower(strings.TrimSpace(level))
	synonyms := map[string]string{"information": "info", "warning": "warn", "err": "error"}
	if err := l.UnmarshalText([]byte(cmp.Or(synonyms[name], name))); err != nil {
		return nil, &UsageError{fmt.Errorf("--log-level: %q is not one of debug, info, warn, error", level)}
	}
	options.Level = l
	switch strings.ToLower(strings.TrimSpace(format)) {
	case "text":
		options.ReplaceAttr = readableDuration
		return slog.New(slog.NewTextHandler(w, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, options)), nil
	default:
		return nil, &UsageError{fmt.Errorf("--log-format: %q is not one of text, json", format)}
	}
}

// readableDuration prints the durations of a text log as flags take them.
func readableDuration(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindDuration {
		a.Value = slog.StringValue(unit.Duration(a.Value.Duration()))
	}
	return a
}

// Registry makes a fresh metrics registry with the collectors of the Go runtime
// and the process.
func Registry() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collectors.NewBuildInfoCollector(),
	)
	return registry
}
