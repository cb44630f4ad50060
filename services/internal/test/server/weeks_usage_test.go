//go:build !race

package server_test

import (
	"cmp"
	"runtime"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// figures has the measurements of one day, under names that say where to look for a leak.
type figures map[string]int

func measureCluster(c *nodetest.Cluster) figures {
	f := figures{"goroutines": runtime.NumGoroutine()}
	f.addCatalog(c)
	f.addBucket(c)
	f.addStreams(c)
	for _, n := range c.Nodes {
		f["metric series"] += len(n.Scrape())
	}
	f.addHeap()
	f.addElements(c)
	return f
}

func (f figures) addCatalog(c *nodetest.Cluster) {
	c.KV.Compact(c.KV.Revision()) // Unlike etcd, this store would keep its history in the heap.
	for after, more := "", true; more; {
		page, err := c.KV.Range(c.T.Context(), kvstore.RangeRequest{After: after})
		c.Must(err)
		for _, row := range page.Items {
			prefix, _, _ := strings.Cut(row.Key, "/")
			f["catalog rows in "+prefix]++
			f["catalog bytes in "+prefix] += len(row.Key) + len(row.Value)
			after = row.Key
		}
		more = page.More
	}
}

func (f figures) addBucket(c *nodetest.Cluster) {
	for object, err := range c.Bucket.List(c.T.Context(), "", "") {
		c.Must(err)
		prefix, _, _ := strings.Cut(object.Key, "/")
		kind := cmp.Or(nodetest.KindOf(object.Key), "other")
		if kind == "folded tombstones" { // They are kept for ever.
			continue
		}
		where := prefix + " (" + kind + ")"
		f["objects in "+where]++
		f["object bytes in "+where] += int(object.Size)
	}
	for _, n := range c.Nodes {
		for _, op := range []fault.Op{fault.Put, fault.Get, fault.Load, fault.Head, fault.List, fault.Delete} {
			f["requests to "+string(op)] += int(n.Faults.Count(op))
		}
		n.Faults.ResetCounts()
	}
}

// addStreams measures the long-lived streams, and the state that the brokers keep for their namespace.
func (f figures) addStreams(c *nodetest.Cluster) {
	n, ctx := c.Nodes[0], c.Context()
	for _, name := range []meta.StreamName{
		{Namespace: "default", Name: eventsStream}, {Namespace: "default", Name: stateTable},
		meta.InternalStream(group.LogName), meta.InternalStream(transaction.LogName),
	} {
		stream, err := n.Catalog.Stream(ctx, name)
		c.Must(err)
		shards, err := n.Catalog.Shards().Of(ctx, stream)
		c.Must(err)
		for _, row := range shards {
			stats := n.Broker.ReplicaStats(ctx, row.ID)
			if row.State == catalog.ShardHibernating {
				stats = n.Broker.HibernatingStats(ctx, row)
			}
			f["bytes of stream "+name.String()] += int(stats.Bytes)
		}
	}
	quota, err := n.Client.Quotas.GetQuota(ctx, &varvev1.GetQuotaRequest{Namespace: "default"})
	c.Must(err)
	for _, broker := range quota.GetBrokers() {
		for _, shared := range broker.GetShared() {
			f["bytes of "+shared.GetResource()] += int(shared.GetBytes())
		}
	}
}
