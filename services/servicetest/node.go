package servicetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/control"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// World is what outlives a node's process. Zero fields are made anew.
type World struct {
	KV     kvstore.KV    // default an in-memory store
	Bucket bucket.Bucket // default one in memory; [Node.Faults] wraps it
	FS     vfs.FS        // default an in-memory disk
	Dir    string        // the data directory; default "data/varve"
	Run    string        // the runtime directory, on another disk; default "run/varve"
}

// Options shape a node.
type Options struct {
	World
	ID       meta.BrokerID // default "a"
	Mode     wal.Mode
	BootID   string // of the machine; default "boot"
	Budget   int64  // of the log; default 64 MiB
	FileSize int64  // default 1 MiB
	Defaults catalog.StreamConfig
	Strict   bool          // namespaces are made by hand only: broker.Options.AutoCreate is off
	Purge    time.Duration // default an hour: purges run when something asks for one
	Sleep    time.Duration // after which an unused shard hibernates; 0: never
	Now      func() time.Time
	Logger   *slog.Logger // default none
	Twins    broker.Twins
	Names    catalog.Twins          // the catalog's
	Tiering  func(*tiering.Options) // last changes to the store's options

	// StoreTime is the object store's clock; nil: it has none, like a directory.
	StoreTime func(context.Context) (time.Time, error)

	// NoFeatures starts a new cluster with no feature finalized, like one that was just upgraded.
	NoFeatures bool

	// SharedBelow is the flag --shared-below. Unlike a server's, it is 0 by default, so every tail
	// gets its own segment.
	SharedBelow int64

	// AdoptBucket is the flag --adopt-bucket.
	AdoptBucket string

	Advertise string // address that it registers; default its id

	// Peers connects the node with others that share its KV and Bucket; nil: it is alone.
	Peers   *peer.Memory
	Zone    string
	Copies  int // of a shard; default 3
	Mover   control.Mover
	Probe   control.Probe // default: every port answers
	Survey  func(context.Context, catalog.BrokerRow, meta.ShardID) (*broker.Copy, error)
	Capture func(context.Context, catalog.BrokerRow, []meta.ShardID) ([]broker.Captured, error)
}

func (o Options) withDefaults() Options {
	if o.KV == nil {
		o.KV = memkv.New(memkv.Options{})
	}
	if o.Bucket == nil {
		o.Bucket = mem.New("test")
	}
	if o.FS == nil {
		o.FS = vfstest.NewMem(1)
	}
	if o.Dir == "" {
		o.Dir = "data/varve"
	}
	if o.Run == "" {
		o.Run = "run/varve"
	}
	if o.ID == "" {
		o.ID = "a"
	}
	if o.BootID == "" {
		o.BootID = "boot"
	}
	if o.Budget == 0 {
		o.Budget = 64 << 20
	}
	if o.FileSize == 0 {
		o.FileSize = 1 << 20
	}
	if o.Copies == 0 {
		o.Copies = 3
	}
	if o.Purge == 0 {
		o.Purge = time.Hour
	}
	if o.Probe == nil {
		o.Probe = func(context.Context, catalog.BrokerRow) error { return nil }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// Node is one running node, or one that was killed and can be started again.
type Node struct {
	Options
	T       testing.TB
	Faults  *fault.Bucket // between node and bucket
	Broker  *broker.Broker
	Catalog *catalog.Catalog
	Store   *tiering.Store
	Err     error // what the broker's goroutines ended with, after Kill or Stop

	process *node.Node
	live    atomic.Pointer[broker.Broker]
}

// ClusterID is that of every node here.
var ClusterID = meta.ClusterID{1, 2, 3}

// Start runs a node until the test ends. It fails the test when it can't.
func Start(t testing.TB, o Options) *Node {
	t.Helper()
	n := New(t, o)
	if err := n.Open(); err != nil {
		t.Fatalf("start: %v", err)
	}
	return n
}

// New makes a node that is not running yet: see [Node.Open].
func New(t testing.TB, o Options) *Node {
	n := &Node{Options: o.withDefaults(), T: t}
	n.Rewire()
	t.Cleanup(func() {
		n.Faults.Clear()
		n.Kill()
	})
	return n
}

// Rewire puts the faults in front of the Bucket that is set now, for a node that
// is not running.
func (n *Node) Rewire() { n.Faults = fault.New(n.Bucket) }

// Open starts the node's process.
func (n *Node) Open() error {
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	// A server would create the cluster with a random id and with every feature finalized.
	level := catalog.LatestLevel
	if n.NoFeatures {
		level = catalog.BaselineLevel
	}
	if _, err := catalog.Initialize(ctx, n.KV, catalog.Cluster{ID: ClusterID, Level: level, Generation: 1}); err != nil {
		return err
	}
	n.process = node.New(n.nodeOptions())
	err := n.process.Open(ctx, cmp.Or(n.Advertise, string(n.ID)))
	n.Catalog, n.Store = n.process.Backend.Catalog, n.process.Backend.Store
	if err != nil {
		return errors.Join(err, n.process.Close(), n.process.Group.Wait())
	}
	n.Broker = n.process.Broker
	n.live.Store(n.Broker)
	return nil
}

// nodeOptions translates the test's options into those of a server. Settings that are left at zero
// have the defaults of the package that reads them, and no snapshots are scheduled.
func (n *Node) nodeOptions() node.Options {
	cfg := &run.Config{
		Broker: string(n.ID), Data: n.Dir, Runtime: n.Run, Zone: n.Zone, Copies: n.Copies, Test: run.Test{BootID: n.BootID},
		Fsync: "commit", WALBudget: run.Bytes(n.Budget), WALFileSize: run.Bytes(n.FileSize),
		CacheMemory: 8 << 20, SweepInterval: n.Purge, SweepGrace: -1, HibernateAfter: n.Sleep, AutoCreate: !n.Strict,
		SharedBelow: run.Bytes(n.SharedBelow), AdoptBucket: n.AdoptBucket,
	}
	if n.Mode == wal.Periodic {
		cfg.Fsync = "periodic"
	}
	o := node.Options{
		Config: cfg, Logger: n.Logger, KV: n.KV, Bucket: n.Faults, FS: n.FS, Now: n.Now,
		TuneCatalog: func(o *catalog.Options) { o.Twins = n.Names },
		TuneStore: func(o *tiering.Options) {
			o.DiskDir, o.DiskFree = "", nil // The disk cache does not go through FS.
			o.RetryMax, o.FetchFor = 20*time.Millisecond, 5*time.Second
			if n.Tiering != nil {
				n.Tiering(o)
			}
		},
		TuneBroker: func(o *broker.Options) { o.Defaults, o.Twins, o.StoreTime = n.Defaults, n.Twins, n.StoreTime },
	}
	if n.Peers != nil {
		o.Transport = &node.Transport{
			Probe: func(ctx context.Context, b catalog.BrokerRow) (fitness.Answer, error) {
				return fitness.Answer{}, n.Probe(ctx, b)
			},
			Survey: n.Survey, Capture: n.Capture, Mover: n.Mover,
			Connect: func(self peer.Identity, h peer.Handler, group *run.Group) broker.Network {
				return network{n.Peers.Join(self, h, group)}
			},
		}
	}
	return o
}

// network is told where the others are, and knows.
type network struct{ peer.Transport }

func (network) Know(map[meta.BrokerID]string) {}

// Connected is Reaches, because this network has no connections that could be down for a moment.
func (n network) Connected(id meta.BrokerID) bool { return n.Reaches(id) }

// Live is the node's broker while it runs, else nil; for any goroutine.
func (n *Node) Live() *broker.Broker { return n.live.Load() }

// Kill ends the process as a crash would: nothing is flushed. Killing twice is harmless.
func (n *Node) Kill() {
	if n.Broker == nil {
		return
	}
	n.end()
}

// Stop ends the process cleanly.
func (n *Node) Stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	err := n.process.Stop(ctx)
	n.end()
	return err
}

// end releases the process, which is a crash unless it was stopped before.
func (n *Node) end() {
	n.live.Store(nil)
	n.Err = errors.Join(n.process.Close(), n.process.Group.Wait())
	n.Broker, n.process = nil, nil // Tests measure the heap after a kill.
}

// Restart starts the process again after a Kill or Stop, on another disk if one
// is given.
func (n *Node) Restart(disk vfs.FS) {
	n.T.Helper()
	if disk != nil {
		n.FS = disk
	}
	if err := n.Open(); err != nil {
		n.T.Fatalf("restart: %v", err)
	}
}

// Disk is the disk when it is one in memory.
func (n *Node) Disk() *vfstest.Mem {
	n.T.Helper()
	m, ok := n.FS.(*vfstest.Mem)
	if !ok {
		n.T.Fatalf("the disk is a %T", n.FS)
	}
	return m
}

// Wait returns when the broker's goroutines ended by themselves, with their error.
func (n *Node) Wait() error {
	if n.process == nil {
		return n.Err
	}
	select {
	case <-n.process.Group.Context().Done():
		return n.process.Group.Wait()
	case <-time.After(Patience):
		return fmt.Errorf("the broker runs on")
	}
}
