package node

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/wal/vfs"
)

// fullBelow is the free space below which the log's disk counts as full.
const fullBelow = 1 << 20

var errDiskFull = errors.New("it is full")

// runFitness measures this broker and judges all, until ctx ends.
func (n *Node) runFitness(ctx context.Context) error {
	self, boot := n.Broker.Identity()
	h := fitness.Host{
		Self: self.Broker, Boot: boot, Catalog: n.Backend.Catalog, Probe: n.opts.transport.Probe,
		Registered: n.Broker.Registry().All, Connected: n.Broker.Connected, StepAside: n.Broker.StepAside,
	}
	h.Member, _ = n.Backend.KV.(fitness.CatalogMember)
	h.Sensors = map[fitness.Part]fitness.Sensor{
		fitness.Disk:   {Check: n.checkDiskSpace, Probe: n.probeDisks},
		fitness.Bucket: n.Backend.Bucket.Sensor(self.Broker),
	}
	n.fitness.Run(ctx, h)
	return nil
}

// releaseClients ends the requests in progress when a failing broker begins to pass new ones on.
func (s *server) releaseClients(ctx context.Context) error {
	f := s.node.fitness
	for released := false; ctx.Err() == nil; {
		unchanged := f.Unchanged()
		if f.Own().State != fitness.Failing {
			released = false
		} else if !released && s.node.Broker.Replaceable() {
			released = true
			s.ports.clients.CloseClients()
		}
		if f.Sidelined() {
			job.Sleep(ctx, time.Second) // The broker may still be handing its shards over.
			continue
		}
		select {
		case <-unchanged.Done():
		case <-ctx.Done():
		}
	}
	return nil
}

func (n *Node) checkDiskSpace() error {
	if n.catalogDiskFull() || n.Broker.LogLacksDisk() {
		return errDiskFull
	}
	// A file system that cannot tell its free space may still work.
	if free, err := n.opts.FS.Free(filepath.Join(n.opts.Config.Data, "wal")); err == nil && free < fullBelow {
		return errDiskFull
	}
	return nil
}

// probeDisks tests the folders of the log and of the catalog member, which may be on different volumes.
func (n *Node) probeDisks(context.Context) error {
	cfg := n.opts.Config
	catalog := make(chan error, 1)
	if n.Backend.Etcd != nil && len(cfg.Catalog.Endpoints) == 0 {
		go func() { catalog <- fitness.ProbeDisk(vfs.OS(), filepath.Join(cfg.Data, "catalog")) }()
	} else {
		catalog <- nil
	}
	err := fitness.ProbeDisk(n.opts.FS, filepath.Join(cfg.Data, "wal"))
	return errors.Join(err, <-catalog)
}
