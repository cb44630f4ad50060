package broker

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// Options say what a broker is made of. Group, Catalog and Store are required.
type Options struct {
	Group   *run.Group       // owns the broker's goroutines
	Catalog *catalog.Catalog // the control plane
	Store   *tiering.Store   // the bucket; its prefix is claimed
	Log     wal.Options      // the log; Replay and Events are the broker's own
	Cluster Cluster          // the other brokers, of which there may be none

	Addresses  []string              // where clients and peers reach this broker
	Version    string                // of the program
	Defaults   catalog.StreamConfig  // what streams have that say nothing, nor their namespace
	AutoCreate bool                  // a namespace comes into being with its first stream, and streams in it by appending
	Purge      time.Duration         // between two looks for deleted streams and garbage; default 1 min
	FoldEvery  time.Duration         // between two folds of tombstones; by default it depends on their number
	Paging     paged.PagerOptions    // the size of the catalog's pages, and how soon rows go into them
	Hibernate  time.Duration         // after which a shard that nobody uses is put to sleep; 0: never
	Now        func() time.Time      // wall clock; default time.Now
	Logger     *slog.Logger          // default slog.Default
	Metrics    prometheus.Registerer // nil: none
	Twins      Twins

	UploadConcurrency int                // large segments that are uploaded at once; default 8
	OpenShards        func() int         // above this number, the least recently used shards hibernate early; nil means no limit
	Heap              Heap               // nil means no memory limit
	Memory            *memory.Controller // nil: nothing is charged
	Scratch           string             // directory for temporary files; default: the system's
	// SharedBelow is the size below which a shard's tail is uploaded in a shared object; 0 means never.
	SharedBelow int64
	// StoreTime asks the object store for its time; nil where it has no clock of its own.
	StoreTime func(context.Context) (time.Time, error)
}

// Twins switch single rules off, for tests that show that the rule is needed.
// Each is read at exactly one place.
type Twins struct {
	StateByName bool // N1: a shard is found by its stream's name
	OpenFirst   bool // N6: shards open before tombstones are applied
	DropAtMark  bool // T1: the log drops at the mark, not at the confirmation
	MergeGone   bool // T13: a merge is marked though its inputs are not listed any more
	NoScrub     bool // damage in the bucket stays until an operator repairs it

	TrustRewound bool // a running broker goes on with a catalog that was set back

	Cores     replica.Twins // of the shards' replicas
	FeedRules feed.Twins
}

// serverDefaults are a stream's settings when nobody said anything.
var serverDefaults = catalog.StreamConfig{
	SegmentBytes:   64 << 20,
	SegmentAge:     10 * time.Minute,
	MaxRecordBytes: 1 << 20,
	ProducersMax:   10_000,
}

func (o Options) withDefaults() Options {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Purge <= 0 {
		o.Purge = time.Minute
	}
	if o.UploadConcurrency <= 0 {
		o.UploadConcurrency = 8
	}
	o.Defaults = o.Defaults.Over(serverDefaults)
	return o
}

func (o *Options) validate() error {
	if o.Group == nil || o.Catalog == nil || o.Store == nil {
		return meta.Invalidf("broker options: Group, Catalog and Store are required")
	}
	return o.Defaults.Validate()
}
