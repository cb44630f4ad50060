package node

import (
	"context"
	"net/http"

	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/facade"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/protocol/connect"
	varvehttp "github.com/varve-io/varve/services/internal/protocol/http"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// CatalogStore is what [Serve] needs of the catalog's store. [etcdkv.Store] documents the methods.
type CatalogStore interface {
	kvstore.KV
	kvstore.RangeComparer
	adminapi.CatalogMembers
	Stats() (etcdkv.Stats, bool)
	Failed() <-chan struct{}
	Err() error
}

// Parts are the parts of a server that [Serve] has built.
type Parts struct {
	Node  *Node
	API   *facade.Service
	Edge  *connect.Server
	REST  *varvehttp.Server
	Kafka *kafka.Server // Nil without --kafka-listen.
}

// Hooks let a test observe and adjust the server that [Serve] builds. Each may be nil.
type Hooks struct {
	// Jobs watches and pauses the background jobs.
	Jobs *job.Gate

	// These may change options for which the configuration has no setting.
	TuneAPI   func(*APIOptions)
	TuneEdge  func(*connect.Options)
	TuneREST  func(*varvehttp.Options)
	TuneKafka func(*kafka.Options)

	// TuneTransport may wrap the calls to other brokers.
	TuneTransport func(*Transport)
	// WrapHandler wraps the handler of the public listener.
	WrapHandler func(http.Handler) http.Handler
	// Built is called before the parts get their first request.
	Built func(Parts)
}

// jobContext returns the parent context of a node's tasks.
func (h Hooks) jobContext(jobs *job.Registry) context.Context {
	return job.WithRegistry(job.WithGate(context.Background(), h.Jobs), jobs)
}

// tuned returns options after a hook, if there is one, has changed them.
func tuned[T any](hook func(*T), options T) T {
	if hook != nil {
		hook(&options)
	}
	return options
}
