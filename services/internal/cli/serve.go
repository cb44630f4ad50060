package cli

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/control"
	"github.com/varve-io/varve/services/internal/edge"
	"github.com/varve-io/varve/services/internal/peer"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/run"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
)

// node is a server's parts, in the order in which they are made.
type node struct {
	cfg      *run.Config
	logger   *slog.Logger
	registry *prometheus.Registry
	disk     vfs.FS             // of the log
	alarms   prometheus.Counter // about the bucket

	kv      *etcdkv.Store
	catalog *catalog.Catalog
	now     func() time.Time
	address string
	gate    *gate // the bucket
	signer  bucket.Presigner
	store   *tiering.Store
	group   *run.Group
	broker  *broker.Broker
	opened  chan struct{} // closed once broker is set
	peers   *peer.Node
	prober  *control.Prober
	calls   atomic.Int64 // of clients, under way
	edge    *edge.Server
	startup *edge.Startup // nil in a restore
	https   []*edge.HTTPServer
	stopped bool // the broker was closed

	claimError atomic.Pointer[error] // why the gate was last found or left closed

	storeTime func(context.Context) (time.Time, error) // nil where the bucket has no clock

	restores bool // this is no server, but a restore
}

// serve runs a server until ctx ends (a graceful stop) or a part fails. ready is
// called with the address once requests are answered. When it returns, nothing of
// the server is left: no listener, lock or goroutine.
func serve(ctx context.Context, cfg *run.Config, logger *slog.Logger, ready func(address string)) error {
	n := &node{cfg: cfg, logger: logger, registry: run.Registry(), disk: vfs.OS()}
	return n.run(ctx, ready)
}

func (n *node) run(ctx context.Context, ready func(address string)) (err error) {
	cfg, logger := n.cfg, n.logger
	// The address is taken first: it is the cheapest thing to find taken.
	listeners, err := n.listen()
	if err != nil {
		return err
	}
	defer func() {
		for _, l := range listeners {
			_ = l.Close()
		}
		err = errors.Join(err, n.close())
	}()
	if n.address, err = cfg.Advertised(listeners[0].Addr().String()); err != nil {
		return err
	}
	if cfg.UnreachableByPeers(n.address) {
		logger.Warn("this broker tells other machines a loopback address: set --listen or --advertise", "address", n.address)
	}
	n.group = run.NewGroup(context.WithoutCancel(ctx))
	n.accept(listeners)
	if err := n.open(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err) // a signal during the start is no failure
	}
	n.serve()
	logger.Info("serving", "address", listeners[0].Addr().String(), "data", cfg.Data, "objects", n.gate.Location())
	ready(listeners[0].Addr().String())
	select {
	case <-ctx.Done():
		logger.Info("stopping", "why", context.Cause(ctx).Error())
		return n.drain()
	case <-n.group.Context().Done():
		n.hangUp(failing)
		return n.group.Wait()
	case <-n.kv.Failed():
		n.hangUp(failing)
		if errors.Is(n.kv.Err(), etcdkv.ErrRemoved) {
			return n.kv.Err()
		}
		return meta.Errorf(meta.ErrPoisoned, "the catalog's storage in %s failed: %w", filepath.Join(cfg.Data, "catalog"), n.kv.Err())
	}
}

// open brings up catalog, bucket, log and edge.
func (n *node) open(ctx context.Context) error {
	if err := prepareData(n.cfg); err != nil {
		return err
	}
	n.now, n.opened = n.clock(), make(chan struct{})
	if err := n.openCatalog(ctx); err != nil {
		return err
	}
	var mode wal.Mode
	if n.cfg.Fsync == "periodic" {
		mode = wal.Periodic
	}
	cluster, err := n.catalog.Cluster(ctx)
	if err != nil {
		return err
	}
	if !hasLog(n.cfg.Data) {
		n.startup.Step("checking that no running broker has this name")
		if err := broker.AwaitName(ctx, n.catalog, meta.BrokerID(n.cfg.Broker)); err != nil {
			return err
		}
	}
	n.startup.Step("recovering the write-ahead log and registering the broker")
	n.prober = control.NewProber(meta.BrokerID(n.cfg.Broker), newProbe(n.cfg.Reach), n.logger)
	n.broker, err = broker.Open(ctx, broker.Options{
		Group: n.group, Catalog: n.catalog, Store: n.store,
		Log: wal.Options{
			FS: n.disk, Dir: n.cfg.Data, Cluster: cluster.ID, Broker: meta.BrokerID(n.cfg.Broker),
			Mode: mode, Interval: n.cfg.FsyncInterval, Budget: int64(n.cfg.WALBudget), FileSize: int64(n.cfg.WALFileSize),
			BootID: cmp.Or(n.cfg.Test.BootID, wal.BootID()), WitnessDir: runtimeDir(n.cfg), MakeRoom: n.store.MakeRoom,
		},
		Addresses: []string{n.address},
		Cluster: &broker.Cluster{
			Zone: n.cfg.Zone, Copies: n.cfg.Copies, Connect: n.connect, Place: n.prober.Place, Successor: n.prober.Successor, Prober: n.prober, Survey: survey, Capture: capture, Duty: n.control,
		},
		Defaults:   catalog.StreamConfig{SegmentBytes: int64(n.cfg.SegmentSize), SegmentAge: n.cfg.SegmentAge},
		Version:    thisBuild().String(),
		AutoCreate: n.cfg.AutoCreate,
		Purge:      n.cfg.SweepInterval,
		Hibernate:  n.cfg.HibernateAfter,
		Logger:     n.logger, Metrics: n.registry, Now: n.now,

		UploadConcurrency: n.cfg.UploadConcurrency, StoreTime: n.storeTime,
	})
	if err != nil {
		return explainLog(n.cfg.Data, n.cfg.Broker, err)
	}
	close(n.opened)
	o := edge.Options{Broker: n.broker, Catalog: n.catalog, Keepers: n.kv, Logger: n.logger, Registry: n.registry, Now: n.now}
	o.CatalogMember, o.BucketError = n.catalogMember, n.bucketError
	if n.cfg.DirectReads {
		o.Presigner = n.signer // a directory has none: clients fetch from the server
	}
	o.Reach = n.cfg.Reach
	o.Versioned, _ = n.signer.(bucket.Versioned)
	n.edge = edge.New(o)
	n.exportHealth()
	return nil
}

// control takes part in the election of the cluster's controller.
func (n *node) control(ctx context.Context, s *catalog.Session) error {
	select {
	case <-n.opened:
	case <-ctx.Done():
		return nil
	}
	o := control.Options{
		Catalog: n.catalog, Session: s, Logger: n.logger, Copies: n.cfg.Copies, Mover: mover{}, Prober: n.prober, DrainAfter: n.cfg.Test.DrainAfter, Now: n.now,
	}
	if n.cfg.SnapshotEvery > 0 {
		o.Schedule = &control.Schedule{Every: n.cfg.SnapshotEvery, Keep: n.cfg.SnapshotKeep, Take: n.snapshot, Drop: n.broker.DropSnapshot}
	}
	return control.New(o).Run(ctx)
}

// snapshot begins a snapshot that is due.
func (n *node) snapshot(ctx context.Context) error {
	// A jump of the clock makes a snapshot look due, and that would push out the oldest one early.
	if since, doubted := n.broker.ClockDoubtedFor(); doubted && since < n.cfg.SnapshotEvery {
		return nil
	}
	_, err := n.broker.TakeSnapshot(ctx, true)
	return err
}

// survey asks a broker for its copy of a shard.
func survey(ctx context.Context, of catalog.BrokerRow, id meta.ShardID) (*broker.Copy, error) {
	if len(of.Addresses) == 0 {
		return nil, meta.Errorf(meta.ErrUnavailable, "broker %s tells no address", of.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	c, err := sdk.Dial(of.Addresses[0])
	if err != nil {
		return nil, err
	}
	defer c.Close()
	d, err := c.DescribeShard(ctx, sdk.Shard{Stream: id.Stream.String(), Incarnation: uint64(id.Incarnation), Number: id.Shard})
	if err != nil || d.GetCopy() == nil {
		return nil, err
	}
	held := d.GetCopy()
	storage, err := meta.ParseStorageID(held.GetMember().GetStorage())
	return &broker.Copy{
		Member: meta.Member{Broker: of.ID, Storage: storage}, Lineage: meta.Lineage(held.GetLineage()),
		Whole: !held.GetStranger() && held.GetRole() != replica.Stopped.String() && held.GetRole() != replica.Poisoned.String(),
		Epoch: meta.Epoch(held.GetLastEpoch()), Last: meta.LSN(held.GetLastLsn()),
	}, err
}

// mover has a shard's leader change its members.
type mover struct{}

// Move is control.Mover's.
func (mover) Move(ctx context.Context, leader catalog.BrokerRow, id meta.ShardID, members []meta.Member) error {
	if len(leader.Addresses) == 0 {
		return meta.Errorf(meta.ErrUnavailable, "broker %s tells no address", leader.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := sdk.Dial(leader.Addresses[0])
	if err != nil {
		return err
	}
	defer c.Close()
	brokers := make([]string, len(members))
	for i, m := range members {
		brokers[i] = string(m.Broker)
	}
	_, err = c.MoveShard(ctx, sdk.Shard{Stream: id.Stream.String(), Incarnation: uint64(id.Incarnation), Number: id.Shard}, brokers)
	return err
}

// connect makes the way to the other brokers.
func (n *node) connect(self peer.Identity, h peer.Handler) broker.Network {
	n.peers = peer.New(peer.Options{Self: self, Handler: h, Group: n.group, Logger: n.logger})
	return reach{n.peers, n.cfg.Reach}
}

// reach knows better than some brokers where they are.
type reach struct {
	*peer.Node
	at map[string]string
}

// Know is broker.Network's.
func (r reach) Know(brokers map[meta.BrokerID]string) {
	for id := range brokers {
		if address := r.at[string(id)]; address != "" {
			brokers[id] = address
		}
	}
	r.Node.Know(brokers)
}

// runtimeDir is where the witness of a log in periodic mode lies: a directory that
// a reboot empties. "" means none, and then such a log is believed only after a
// clean stop.
func runtimeDir(cfg *run.Config) string {
	if cfg.Runtime != "" || cfg.Fsync != "periodic" {
		return cfg.Runtime
	}
	for _, dir := range []string{os.Getenv("XDG_RUNTIME_DIR"), "/run"} {
		if dir != "" && unix.Access(dir, unix.W_OK) == nil {
			return dir
		}
	}
	return ""
}

// openCatalog starts etcd, opens the bucket and joins the two.
func (n *node) openCatalog(ctx context.Context) error {
	if err := n.openKV(ctx); err != nil {
		return err
	}
	n.startup.Step("reading the catalog and checking the bucket")
	if err := n.checkDirectory(ctx, n.kv); err != nil {
		return err
	}
	if err := n.openGate(ctx); err != nil {
		return err
	}
	return n.join(ctx, n.kv)
}

// openKV starts the broker's member of the catalog, or connects to the members.
func (n *node) openKV(ctx context.Context) (err error) {
	n.startup.Step("waiting for the catalog, which needs more than half of its members")
	if c := &n.cfg.Catalog; len(c.Endpoints) > 0 {
		n.kv, err = etcdkv.Connect(ctx, etcdkv.ConnectOptions{Endpoints: c.Endpoints, Timeout: time.Minute})
	} else {
		n.kv, err = etcdkv.Open(ctx, etcdkv.Options{
			Dir: filepath.Join(n.cfg.Data, "catalog"), SegmentBytes: 2 << 20, Log: n.logger.With("part", "etcd"),
			Name: n.member(), Network: n.network(), ShortLog: n.restores,
		})
	}
	return err
}

// member is the broker's name within etcd; a lone member has none of its own, so that a
// directory of before may become one of several.
func (n *node) member() string {
	if len(n.cfg.Catalog.Members) == 0 {
		return ""
	}
	return n.cfg.Broker
}

func (n *node) network() *etcdkv.Network {
	c := &n.cfg.Catalog
	if len(c.Members) == 0 {
		return nil
	}
	return &etcdkv.Network{ListenClients: c.Listen, ListenPeers: cmp.Or(c.Peer, c.Members[n.cfg.Broker]), Members: c.Members, Join: c.Join}
}

// drain stops in order: no new work, what is under way is answered, the parts end.
// Clients may take half of the time; the rest is for the log.
func (n *node) drain() error {
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.ShutdownTimeout)
	defer cancel()
	n.handOver(ctx, n.broker.HandOver)
	n.hangUp(n.cfg.ShutdownTimeout / 2)
	n.group.Stop()
	err := n.group.Wait()
	n.stopped = true
	return errors.Join(err, n.broker.Close(ctx))
}

// handOverWait is how long other brokers may take to lead what this one led.
const handOverWait = 3 * time.Second

// handOver calls pass with at most a quarter of the time for the stop. Without a catalog pass
// uses all the time it gets, and the log must still be closed afterwards.
func (n *node) handOver(ctx context.Context, pass func(context.Context)) {
	ctx, cancel := context.WithTimeout(ctx, min(handOverWait, n.cfg.ShutdownTimeout/4))
	defer cancel()
	pass(ctx)
}

// failing is how long clients may take to hear that the server fails.
const failing = 2 * time.Second

// hangUp takes no new work and waits for what is under way to be answered; clients
// that do not end in time are cut.
func (n *node) hangUp(wait time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	n.edge.Drain()
	go func() {
		// What is under way may still need the other brokers.
		for n.calls.Load() > 0 && ctx.Err() == nil {
			time.Sleep(5 * time.Millisecond)
		}
		n.peers.Close()
	}()
	for _, s := range n.https {
		if err := s.Shutdown(ctx); err != nil {
			n.logger.Warn("clients that would not end in time are cut")
			_ = s.Close()
		}
	}
}

// close gives back what is open. After a graceful stop the broker is closed; after
// a failure it is left as a crash would leave it: its log has failed, or nothing
// was offered to anybody.
func (n *node) close() error {
	for _, s := range n.https {
		_ = s.Close()
	}
	if n.broker != nil && !n.stopped {
		n.broker.Kill()
	}
	if n.group != nil {
		n.group.Stop()
		_ = n.group.Wait() // its error has been returned by serve
	}
	if n.store != nil {
		_ = n.store.Close()
	}
	if n.gate != nil {
		_ = n.gate.Close()
	}
	if n.kv != nil {
		return n.kv.Close()
	}
	return nil
}
