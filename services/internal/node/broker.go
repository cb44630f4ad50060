package node

import (
	"cmp"
	"os"

	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/wal"
)

// brokerOptions translates the configuration into the options of the broker and its log.
func (n *Node) brokerOptions(cluster meta.ClusterID, address string) broker.Options {
	cfg, store := n.opts.Config, n.Backend.Store
	mode := wal.Commit
	if cfg.Fsync == "periodic" {
		mode = wal.Periodic
	}
	return broker.Options{
		Group: n.Group, Catalog: n.Backend.Catalog, Store: store,
		Log: wal.Options{
			FS: fitness.WatchDisk(n.opts.FS, n.fitness.Meter(fitness.Disk)), Dir: cfg.Data, Cluster: cluster, Broker: meta.BrokerID(cfg.Broker),
			Mode: mode, Interval: cfg.FsyncInterval, Budget: int64(cfg.WALBudget), FileSize: int64(cfg.WALFileSize),
			BootID: cmp.Or(cfg.Test.BootID, wal.BootID()), WitnessDir: runtimeDir(cfg), MakeRoom: store.MakeRoom,
		},
		Addresses:  []string{address},
		Defaults:   catalog.StreamConfig{SegmentBytes: int64(cfg.SegmentSize), SegmentAge: cfg.SegmentAge},
		Version:    n.opts.Version,
		AutoCreate: cfg.AutoCreate,
		Purge:      cfg.SweepInterval,
		Hibernate:  cfg.HibernateAfter,
		OpenShards: cfg.ShardLimit, Heap: cfg.Heap(), Memory: n.Memory, Scratch: cfg.Data,
		Logger: n.opts.Logger, Metrics: n.Registry, Now: n.opts.Now,

		UploadConcurrency: cfg.UploadConcurrency, SharedBelow: int64(cfg.SharedBelow), StoreTime: n.Backend.Bucket.Time,
	}
}

// runtimeDir returns the directory for the witness file of a log in periodic mode, which a
// reboot must empty. If it is "", such a log is trusted only after a clean stop.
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
