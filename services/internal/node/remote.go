package node

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/peer"
	"github.com/varve-io/varve/services/internal/replica"
)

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

// capture asks a broker for shards that it leads.
func capture(ctx context.Context, of catalog.BrokerRow, ids []meta.ShardID) ([]broker.Captured, error) {
	if len(of.Addresses) == 0 {
		return nil, meta.Errorf(meta.ErrUnavailable, "broker %s tells no address", of.ID)
	}
	c, err := sdk.Dial(of.Addresses[0])
	if err != nil {
		return nil, err
	}
	defer c.Close()
	shards := make([]sdk.Shard, len(ids))
	for i, id := range ids {
		shards[i] = sdk.Shard{Stream: id.Stream.String(), Incarnation: uint64(id.Incarnation), Number: id.Shard}
	}
	got, err := c.CaptureShards(ctx, shards)
	out := make([]broker.Captured, min(len(got), len(ids)))
	for i := range out {
		out[i] = captured(ids[i], got[i])
	}
	return out, err
}

func captured(id meta.ShardID, s *sdk.CapturedShard) (c broker.Captured) {
	base := catalog.Base{
		Through: meta.LSN(s.GetThrough()), Lineage: meta.Lineage(s.GetLineage()), Mark: meta.LSN(s.GetMark()), Next: meta.Offset(s.GetNextOffset()),
	}
	c.Row = catalog.ShardRow{ID: id, State: catalog.ShardCreated}
	if !base.IsZero() {
		c.Row = catalog.Asleep(id, base.Lineage, meta.Epoch(s.GetEpoch()), base)
		c.Row.Committed = max(c.Row.Committed, meta.LSN(s.GetCommittedLsn()))
	}
	switch {
	case s.GetDeleted():
		c.Err = meta.Errorf(meta.ErrNotFound, "%s", s.GetTrouble())
	case s.GetTrouble() != "":
		c.Err = meta.Errorf(meta.ErrUnavailable, "%s", s.GetTrouble())
	}
	return c
}
