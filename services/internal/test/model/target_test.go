package model

import (
	"context"
	"net"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// A target is a cluster with its bucket. Its methods throw a failure if they cannot do their work.
type target interface {
	brokers() []broker
	dial(ctx context.Context, network, address string) (net.Conn, error)
	bucket() tiering.Source
	buckets() (own, second bucket.Bucket) // The second is for backup copies.

	stop(broker int)
	kill(broker int)
	cutPower(broker int, seed uint64)
	blackout(seed uint64)              // It cuts the power of all brokers at once.
	replaceDisk(broker int)            // It kills the broker. A disk with a member of the catalog stays.
	delay(network, sync time.Duration) // Real processes have their own delays.
	rootToken() string                 // It is empty unless the cluster has tokens.
	start()                            // Starts all brokers that are down.

	// The functions that end these faults may be called from any goroutine.
	pause(broker int) (end func())
	isolate(broker int) (end func())
	cut(from, to int) (end func())
	bucketOutage() (end func())
	catalogOutage() (end func())

	// restore creates another cluster from this one's bucket. It returns nil for a dry run.
	restore(restoration) target
	destroy() // Only the bucket is left.
}

type broker struct {
	*nodetest.Client
	id, address, kafka string
}

// restoration has the flags of "varve restore", and the size of the new cluster.
type restoration struct {
	brokers                  int
	snapshot, include        string
	into, acceptLoss, dryRun bool
	stopped                  bool  // The brokers stop cleanly before their disks are lost.
	fromCopy                 bool  // Restore from the second bucket.
	logs                     []int // The brokers whose logs are added. Only the target in memory keeps them.
}

// flags returns all but the URLs and directories.
func (o restoration) flags() (flags []string) {
	if o.snapshot != "" {
		flags = append(flags, "--snapshot="+o.snapshot)
	}
	if o.include != "" {
		flags = append(flags, "--include="+o.include)
	}
	if o.acceptLoss {
		flags = append(flags, "--accept-loss")
	}
	if o.dryRun {
		flags = append(flags, "--dry-run")
	}
	return flags
}
