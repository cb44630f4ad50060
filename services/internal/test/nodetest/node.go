package nodetest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// Node is one broker's machine, and its process while that runs.
type Node struct {
	ID           meta.BrokerID
	Address      string        // Of Connect and HTTP.
	KafkaAddress string        // Of the Kafka protocol.
	Client       *Client       // It calls this broker, with the root token if there is one.
	Faults       *fault.Bucket // Between this broker and the bucket.

	// Flags and Disk may be changed while the broker does not run.
	Flags []string
	Disk  *vfstest.Mem

	// These are the parts of the running process.
	node.Parts
	Broker   *broker.Broker
	Catalog  *catalog.Catalog
	Store    *tiering.Store
	Registry *prometheus.Registry

	cluster   *Cluster
	host      netip.Addr
	boots     int
	paused    barrier // Holds back calls to the catalog and the bucket.
	noCatalog barrier
	jobs      job.Gate
	process   *process
	live      atomic.Pointer[broker.Broker]

	disk          diskFaults
	stalledMember barrier
	memberDelay   atomic.Int64 // In nanoseconds.
}

// process is one run of a broker.
type process struct {
	disk   diskAttachment
	alive  context.Context // Ends when the process can no longer affect anything outside itself.
	die    context.CancelFunc
	signal context.CancelFunc // Asks for a graceful stop.
	exited chan error

	diskWrites, bucketWrites atomic.Int64
}

// NewNode adds a broker that has not started.
func (c *Cluster) NewNode() *Node {
	i := len(c.Nodes)
	host := netip.AddrFrom4([4]byte{127, 0, 1, byte(i + 1)})
	n := &Node{
		ID: meta.BrokerID('a' + rune(i)), Address: host.String() + ":4400", KafkaAddress: host.String() + ":9092",
		Faults: fault.New(c.slow(c.Bucket)), Flags: slices.Clone(c.opts.Flags), Disk: vfstest.NewMem(uint64(i + 1)),
		cluster: c, host: host,
	}
	for name := range c.paused {
		n.jobs.Pause(name)
	}
	if c.opts.Zones {
		n.Flags = append(n.Flags, "--zone="+string(n.ID))
	}
	n.Client = n.ClientWith(c.RootToken)
	c.Nodes = append(c.Nodes, n)
	return n
}

// config parses the broker's command line.
func (n *Node) config() (*run.Config, error) {
	var cfg run.Config
	flags := pflag.NewFlagSet("varve server", pflag.ContinueOnError)
	cfg.Bind(flags)
	err := flags.Parse(append([]string{
		"--broker=" + string(n.ID), "--listen=" + n.Address, "--kafka-listen=" + n.KafkaAddress,
		"--data=" + n.Data(), "--runtime-dir=/runtime/varve",
		fmt.Sprint("--test-boot-id=boot-", n.boots),
	}, n.Flags...))
	if err != nil {
		return nil, err
	}
	return &cfg, cfg.Validate()
}

// Start starts the broker and waits until it serves, or fails the test.
func (n *Node) Start() {
	n.cluster.T.Helper()
	if err := n.TryStart(); err != nil {
		n.cluster.T.Fatalf("starting broker %s: %v", n.ID, err)
	}
}

// TryStart is Start that returns the error with which the broker exits.
func (n *Node) TryStart() error {
	cfg, err := n.config()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(cfg.Data, 0o700); err != nil {
		return err
	}
	ctx, signal := context.WithCancel(context.Background())
	p := &process{signal: signal, exited: make(chan error, 1)}
	p.alive, p.die = context.WithCancel(context.Background())
	o, ready := n.options(cfg, p), make(chan struct{})
	n.process = p
	go func() { p.exited <- node.Serve(ctx, o, func(string) { close(ready) }) }()
	defer context.AfterFunc(n.cluster.Context(), signal)()
	select {
	case <-ready:
		n.live.Store(n.Broker)
		return nil
	case err := <-p.exited:
		n.release()
		return err
	}
}

// options connects a process to the cluster's surroundings.
func (n *Node) options(cfg *run.Config, p *process) node.Options {
	c := n.cluster
	o := node.Options{
		Config: cfg, Logger: c.opts.Logger.With("broker", cfg.Broker), Version: "test",
		KV: &catalogLink{n, p}, Bucket: &bucketLink{n.Faults, n, p}, FS: n.Disk,
		Hooks:  node.Hooks{Jobs: &n.jobs},
		Listen: c.network.Listen, LookupNetIP: lookupNetIP,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer context.AfterFunc(p.alive, cancel)()
			conn, err := c.network.Dial(ctx, n.host, address)
			if err == nil && p.alive.Err() != nil {
				_ = conn.Close()
			}
			return c.preemption.wrap(conn), err
		},
	}
	if c.opts.Tune != nil {
		c.opts.Tune(n, &o)
	}
	p.disk.replaced = o.FS != vfs.FS(n.Disk)
	o.FS = diskLink{o.FS, n, p}
	built := o.Built
	o.Built = func(parts node.Parts) {
		n.Parts, n.Broker, n.Registry = parts, parts.Node.Broker, parts.Node.Registry
		n.Catalog, n.Store = parts.Node.Backend.Catalog, parts.Node.Backend.Store
		if built != nil {
			built(parts)
		}
	}
	return o
}

// Cluster returns the cluster to which the broker belongs.
func (n *Node) Cluster() *Cluster { return n.cluster }

// Live returns the broker while it runs, and otherwise nil. Unlike the field Broker, any goroutine may use it.
func (n *Node) Live() *broker.Broker { return n.live.Load() }

// Running reports whether the broker was started and has not been stopped, killed or waited for.
func (n *Node) Running() bool { return n.process != nil }

// Exited reports whether a broker that counts as running has exited by itself. Wait says why.
func (n *Node) Exited() bool { return n.Running() && len(n.process.exited) > 0 }

// Stop stops the broker as SIGTERM does, and returns the error with which it exits.
func (n *Node) Stop() error {
	n.process.signal()
	return n.Wait()
}

// Wait waits until the broker exits, and returns its error.
func (n *Node) Wait() error {
	n.cluster.T.Helper()
	select {
	case err := <-n.process.exited:
		n.release()
		return err
	case <-n.cluster.Context().Done():
		n.cluster.T.Fatalf("broker %s did not exit within %v", n.ID, Patience)
		return nil
	}
}

// Kill ends the broker as SIGKILL does, if it runs. Unsynced writes stay in the page cache.
func (n *Node) Kill() {
	n.cluster.T.Helper()
	if !n.Running() {
		return
	}
	// The disk is copied second, so it holds everything that the process has told others.
	n.disconnect()
	n.process.disk.detach(func() { n.Disk = n.Disk.KillClone() })
	n.Broker.Kill()
	n.Node.Group.Stop()
	_ = n.Wait() // The process reports the loss of its listeners or its log.
}

// PowerCut kills the broker and reboots its machine. keep says which unsynced writes survive.
func (n *Node) PowerCut(keep vfstest.CrashOptions) {
	n.cluster.T.Helper()
	n.Kill()
	n.Disk = n.Disk.CrashClone(keep)
	n.boots++
}

// StartOn starts the broker on another disk; see [Node.SetDisk].
func (n *Node) StartOn(disk *vfstest.Mem) {
	n.cluster.T.Helper()
	n.SetDisk(disk)
	n.Start()
}

// SetDisk replaces the disk of a broker that does not run. If the disk comes from another broker or
// another cluster, the data directory on it is moved to where this broker looks for it.
func (n *Node) SetDisk(disk *vfstest.Mem) {
	c := n.cluster
	c.T.Helper()
	n.Disk = disk
	from := DataDir(disk)
	if from == "" || from == n.Data() {
		return
	}
	c.Must(vfs.MkdirAllSync(disk, c.dir))
	c.Must(disk.Rename(from, n.Data()))
	c.Must(disk.SyncDir(c.dir))
	c.Must(disk.SyncDir(filepath.Dir(from)))
}

// DataDir returns the data directory on a disk in memory, or "" if the disk has no log.
func DataDir(disk vfs.FS) string {
	for dirs := []string{"/"}; len(dirs) > 0; dirs = dirs[1:] {
		names, _ := disk.List(dirs[0]) // A file has no entries.
		if slices.Contains(names, "wal") {
			return dirs[0]
		}
		for _, name := range names {
			dirs = append(dirs, filepath.Join(dirs[0], name))
		}
	}
	return ""
}

// disconnect takes the network, the catalog and the bucket from the process.
func (n *Node) disconnect() {
	n.live.Store(nil)
	n.process.die()
	n.cluster.network.Reset(n.host)
}

// release forgets a process that has exited.
func (n *Node) release() {
	n.disconnect()
	n.process.signal()
	n.process, n.Parts = nil, node.Parts{}
	n.Broker, n.Catalog, n.Store, n.Registry = nil, nil, nil, nil
}

// Data returns the broker's data directory, which has its disk cache.
func (n *Node) Data() string { return filepath.Join(n.cluster.dir, string(n.ID)) }
