package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/control"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/cluster/load"
	"github.com/varve-io/varve/services/internal/cluster/membership"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/node/backend"
	"github.com/varve-io/varve/services/internal/recovery/outdated"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/certs"
	"github.com/varve-io/varve/services/internal/security/clientcert"
	"github.com/varve-io/varve/services/internal/security/oidc"
	"github.com/varve-io/varve/services/internal/storage/repair"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal/vfs"
)

// Options say what a node is made of. Config and Logger are required.
type Options struct {
	Config  *run.Config
	Logger  *slog.Logger
	Version string // the version with which the broker registers

	// KV, Bucket, FS and Now replace the catalog's store, the bucket, the log's file system and
	// the wall clock. Nil means the one that Config names. The caller closes KV and Bucket.
	KV     kvstore.KV
	Bucket bucket.Bucket
	FS     vfs.FS
	Now    func() time.Time

	// Listen and DialContext replace the network on which [Serve] listens and reaches other brokers.
	Listen      func(network, address string) (net.Listener, error)
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)
	// LookupNetIP replaces the resolver of pushes, which also use DialContext.
	LookupNetIP func(ctx context.Context, network, host string) ([]netip.Addr, error)

	// KafkaReady, if set, is called with the advertised address of the Kafka listener, if there is
	// one, before [Serve] calls ready.
	KafkaReady func(address string)

	// TuneCatalog, TuneStore and TuneBroker may change options for which Config has no setting.
	TuneCatalog func(*catalog.Options)
	TuneStore   func(*tiering.Options)
	TuneBroker  func(*broker.Options)

	Hooks

	transport    Transport            // Serve sets it.
	providers    *oidc.Verifier       // Serve sets it.
	certificates *clientcert.Verifier // Serve sets it.
	opened       func(*etcdkv.Store)  // Serve sets it.
}

// Transport is everything that a node asks of other brokers. See [broker.Cluster] and
// [control.Options] for the meaning of each function.
type Transport struct {
	Connect func(self peer.Identity, h peer.Handler, group *run.Group) broker.Network
	Probe   fitness.Probe
	Survey  func(context.Context, catalog.BrokerRow, meta.ShardID) (*repair.Copy, error)
	Capture func(context.Context, catalog.BrokerRow, []meta.ShardID) ([]snapshot.Captured, error)
	Mover   control.Mover

	Unhealthy func(context.Context) (string, error)
	Load      func(context.Context, catalog.BrokerRow) (load.Report, error)
}

// Node is a broker with its catalog, bucket and log. It runs once. One goroutine calls its methods.
type Node struct {
	Group    *run.Group // its context ends when a task fails
	Registry *prometheus.Registry
	Jobs     *job.Registry
	Memory   *memory.Controller
	Backend  *backend.Backend // set by Open
	Broker   *broker.Broker   // set if Open succeeds

	Authority *access.Authority // nil without tokens

	opts    Options
	certs   *certs.Source // nil without TLS
	step    func(string)  // is told what the start is waiting for
	stopped bool          // Stop has closed the broker

	progress *control.Progress
	fitness  *fitness.Monitor
}

// New returns a node that has opened nothing yet. The caller must call [Node.Close].
func New(o Options) *Node {
	jobs := job.NewRegistry(o.Logger)
	n := &Node{Group: run.NewGroup(o.jobContext(jobs)), Registry: run.Registry(), Jobs: jobs, opts: o, step: func(string) {}}
	n.Registry.MustRegister(jobs)
	n.Memory = n.newMemory()
	n.progress = control.NewProgress(n.Registry)
	n.fitness = fitness.New(o.Logger, n.Registry)
	if o.FS == nil {
		n.opts.FS = vfs.OS()
	}
	if o.Now == nil {
		n.opts.Now = o.Config.Clock(n.Group)
	}
	n.Authority = n.newAuthority()
	return n
}

// Open joins the cluster, recovers the log and starts the broker, which registers the given
// address. The context bounds only the start.
func (n *Node) Open(ctx context.Context, address string) error {
	o, cfg := &n.opts, n.opts.Config
	n.Backend = backend.New(backend.Options{
		Config: cfg, Logger: o.Logger, Registry: n.Registry, Group: n.Group, Now: o.Now, Step: n.step, Certs: n.certs,
		KV: o.KV, Bucket: o.Bucket, FS: o.FS, Shared: o.KV != nil,
		TuneCatalog: o.TuneCatalog, TuneStore: o.TuneStore, Opened: o.opened, BucketMeter: n.fitness.Meter(fitness.Bucket),
	})
	err := n.Backend.Starting(ctx, func(ctx context.Context) error { return n.open(ctx, address) })
	if errors.Is(err, outdated.ErrCatalog) && len(cfg.Catalog.Members) > 1 {
		job.Sleep(ctx, outdatedLinger)
	}
	return err
}

// outdatedLinger is how long the member of an outdated catalog keeps running, so that the other
// brokers have a majority from which they learn why they cannot start.
const outdatedLinger = 3 * time.Second

func (n *Node) open(ctx context.Context, address string) error {
	o, cfg := &n.opts, n.opts.Config
	if err := n.Backend.Open(ctx); err != nil {
		return err
	}
	store := n.Backend.Store
	n.Memory.Account(memory.ArchiveCache).MeasureWith(func() int64 { return store.Stats().CacheBytes })
	cluster, err := n.Backend.Catalog.Cluster(ctx)
	if err != nil {
		return err
	}
	options, opened := n.brokerOptions(cluster.ID, address), make(chan struct{})
	options.Cluster = n.clusterOptions(opened)
	if !n.Backend.HasLog() {
		n.step("checking that no running broker has this name")
		if err := membership.AwaitName(ctx, n.Backend.Catalog, meta.BrokerID(cfg.Broker), cfg.Catalog.Lease); err != nil {
			return err
		}
	}
	if err := n.openAccess(ctx); err != nil {
		return err
	}
	if o.TuneBroker != nil {
		o.TuneBroker(&options)
	}
	n.step("recovering the write-ahead log and registering the broker")
	if n.Broker, err = broker.Open(ctx, options); err != nil {
		return backend.ExplainLog(cfg.Data, cfg.Broker, err)
	}
	close(opened)
	n.Group.Go("fitness", n.runFitness)
	return nil
}

// Stop ends the background tasks of an open node and closes its log cleanly. It returns the
// error of closing the log; [run.Group.Wait] has that of the tasks.
func (n *Node) Stop(ctx context.Context) error {
	n.Broker.Drain()
	n.Group.Stop()
	_ = n.Group.Wait()
	n.stopped = true
	return n.Broker.Close(ctx)
}

// Close releases everything that the node holds. Unless Stop was called, the log is left as a
// crash would leave it.
func (n *Node) Close() error {
	if n.Broker != nil && !n.stopped {
		n.Broker.Kill()
	}
	n.Group.Stop()
	_ = n.Group.Wait() // The caller can still ask the group for its error.
	if n.Backend == nil {
		return nil
	}
	return n.Backend.Close()
}
