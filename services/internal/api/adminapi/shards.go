package adminapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/control"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/tiering"
)

// maxRepairGaps is the most gaps that are listed for one repair.
const maxRepairGaps = 100

// Shards holds an operator's operations on the replicas and the archive of shards.
type Shards struct{ *state }

// ShardDescription is a shard's row in the catalog, this broker's replica and the archive.
type ShardDescription struct {
	broker.Description
	Incarnation meta.Incarnation
	Leader      *meta.Member // Nil unless the shard is being served.
	Missing     []Fault      // The members whose brokers or disks are absent.
}

// Describe describes a shard as this broker sees it.
func (s Shards) Describe(ctx context.Context, by api.Caller, r api.ShardRef) (out ShardDescription, err error) {
	defer s.core.Complete(ctx, &err)
	t, id, err := s.core.FindShard(ctx, by, access.Monitor, r)
	if err != nil {
		return out, err
	}
	d, err := s.broker.Describe(ctx, id)
	if err != nil && d.Held { // Only the object store failed. The replica's state is needed most then.
		d.Copy.Waiting = append(d.Copy.Waiting, "the object store, so the archive is not shown: "+err.Error())
	} else if err != nil {
		return out, t.Explain(err)
	}
	registered, err := s.catalog.Brokers().List(ctx)
	if err != nil {
		return out, err
	}
	out = ShardDescription{Description: d, Incarnation: id.Incarnation, Missing: absentMembers(d.Row, registered)}
	if d.Row.State == catalog.ShardServed {
		out.Leader = &d.Row.Leader
	}
	return out, nil
}

func absentMembers(row catalog.ShardRow, registered []api.Registration) (out []Fault) {
	for _, m := range control.Absent(row, registered) {
		out = append(out, Fault{Member: m.Member, Reason: m.Why})
	}
	return out
}

// AbandonRequest gives up the lost replicas of a shard and starts a new lineage.
type AbandonRequest struct {
	api.ShardRef
	Lost   []string // The storage ids of the lost replicas.
	DryRun bool
}

// Abandoned says which records an abandon keeps and which replicas it gives up.
type Abandoned struct {
	broker.Abandoned
	MayTear bool // The shard may lose its part of committed transactions.
}

// Abandon brings back a shard that has lost its quorum. Acknowledged records can be lost.
func (s Shards) Abandon(ctx context.Context, by api.Caller, r AbandonRequest) (out Abandoned, err error) {
	defer s.core.Complete(ctx, &err)
	t, id, err := s.core.FindShard(ctx, by, access.Cluster, r.ShardRef)
	if err != nil {
		return out, err
	}
	var lost []meta.StorageID
	for _, text := range r.Lost {
		storage, err := meta.ParseStorageID(text)
		if err != nil {
			return out, err
		}
		lost = append(lost, storage)
	}
	access.Note(ctx, "shard", id.Shard)
	access.Note(ctx, "dry_run", r.DryRun)
	out, err = s.abandonShard(ctx, id, lost, r.DryRun)
	return out, t.Explain(err)
}

// MoveRequest names the brokers that shall hold a shard's replicas.
type MoveRequest struct {
	api.ShardRef
	Brokers []meta.BrokerID
}

// Move changes a shard's members and returns the new ones.
func (s Shards) Move(ctx context.Context, by api.Caller, r MoveRequest) (_ []meta.Member, err error) {
	defer s.core.Complete(ctx, &err)
	t, id, err := s.core.FindShard(ctx, by, access.Cluster, r.ShardRef)
	if err != nil {
		return nil, err
	}
	if len(r.Brokers) == 0 {
		return nil, meta.Invalidf("no broker is named for the shard: name one to seven")
	}
	for _, b := range r.Brokers {
		if err := b.Validate(); err != nil {
			return nil, err
		}
	}
	access.Note(ctx, "shard", id.Shard)
	access.Note(ctx, "brokers", r.Brokers)
	members, err := s.broker.Hold(ctx, id, r.Brokers)
	return members, t.Explain(err)
}

// RepairRequest checks a shard's archive for lost objects.
type RepairRequest struct {
	api.ShardRef
	Apply            bool // Make the repair instead of only describing it.
	GiveUpGaps, Deep bool // See [archive.RepairOptions].
}

// OffsetRange is the offsets from First up to, but not including, Next.
type OffsetRange = tiering.OffsetRange

// Repair says what a repair found and did.
type Repair = archive.Repaired

// Repair makes a shard usable again after objects of its archive were lost.
func (s Shards) Repair(ctx context.Context, by api.Caller, r RepairRequest) (out Repair, err error) {
	defer s.core.Complete(ctx, &err)
	t, id, err := s.core.FindShard(ctx, by, access.Cluster, r.ShardRef)
	if err != nil {
		return out, err
	}
	access.Note(ctx, "shard", id.Shard)
	access.Note(ctx, "dry_run", !r.Apply)
	out, err = s.broker.Archiver().RepairWith(ctx, id, archive.RepairOptions{Apply: r.Apply, GiveUpGaps: r.GiveUpGaps, Deep: r.Deep})
	out.Gaps = out.Gaps[:min(len(out.Gaps), maxRepairGaps)]
	return api.OrForward(s.core, by, out, t.Explain(err), func(leader Forwarder) (Repair, error) { return leader.RepairShard(ctx, r) })
}

// abandonShard is [broker.Broker.Abandon] that first aborts the transactions whose records it may lose.
func (c *state) abandonShard(ctx context.Context, id meta.ShardID, lost []meta.StorageID, dryRun bool) (out Abandoned, _ error) {
	used, err := c.opts.Transactions.Log().Exists(ctx)
	if err != nil {
		return out, err
	}
	out.MayTear = used && (!id.Stream.Internal() || id.Stream.Name == transaction.LogName)
	if used && !id.Stream.Internal() && !dryRun {
		if _, err := c.broker.Abandon(ctx, id, lost, true); err != nil {
			return out, err
		}
		if err := c.opts.Transactions.AbortOpen(ctx, id); err != nil {
			return out, c.explainFailedAbort(ctx, id, err)
		}
	}
	out.Abandoned, err = c.broker.Abandon(ctx, id, lost, dryRun)
	return out, err
}

// explainFailedAbort says how to make the coordinator of a shard's open transactions available.
func (c *state) explainFailedAbort(ctx context.Context, id meta.ShardID, cause error) error {
	coordinator := c.opts.Transactions.Log().Shard(transaction.PartitionOf(id.Stream.Namespace))
	if c.waitsForBrokers(ctx, coordinator) {
		return meta.Errorf(meta.ErrConflict, "the open transactions of shard %s cannot be aborted, because shard %s hibernates and needs %d brokers to wake: "+
			"start another broker, which may have an empty disk, and abandon again", id, coordinator, c.broker.MinReplicas())
	}
	return meta.Errorf(meta.ErrConflict, "the open transactions of shard %s cannot be aborted: recover or abandon shard %s first: %v", id, coordinator, cause)
}

// waitsForBrokers reports whether a shard is known to have no replicas, and too few brokers run to give it any.
func (c *state) waitsForBrokers(ctx context.Context, id meta.ShardID) bool {
	row, err := c.catalog.Shard(ctx, id)
	if err != nil {
		return false
	}
	return row.State != catalog.ShardServed && len(c.broker.Registry().All()) < c.broker.MinReplicas()
}
