package kafka

import (
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/budget"
)

// Options configure a [Server]. Service is required.
type Options struct {
	Service *api.Service
	// Namespace is the namespace of a connection whose token does not select one. The default is
	// meta.DefaultNamespace.
	Namespace string
	// Memory is the memory of the requests in flight, which other protocols may share, and
	// MemoryLimit is its size.
	Memory      *budget.Pool
	MemoryLimit int64

	Logger   *slog.Logger
	Registry prometheus.Registerer // May be nil.
}

// Server answers Kafka clients.
type Server struct {
	api  *api.Service
	log  *slog.Logger
	opts Options
}
