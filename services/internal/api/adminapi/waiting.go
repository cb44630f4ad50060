package adminapi

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
)

// askTimeout is how long another broker may take to list its faulty replicas.
const askTimeout = 2 * time.Second

// WaitingRequest selects shards that lack a leader or a quorum.
type WaitingRequest struct {
	Limit   uint32          // Zero selects the default.
	Brokers []meta.BrokerID // If not empty, only shards that wait for one of these brokers.
	// Own lists all of this broker's faulty replicas instead, whether or not their shards wait.
	Own bool
}

// WaitingShard is a shard and its replicas that do not count toward a quorum.
type WaitingShard struct {
	ID      meta.ShardID
	Quorum  bool // The other replicas form a quorum, so only a leader is missing.
	Missing []Fault
}

// ListWaiting returns shards that lack a leader or a quorum. more reports that the limit cut the
// list short.
func (s Shards) ListWaiting(ctx context.Context, by api.Caller, r WaitingRequest) (shards []WaitingShard, more bool, err error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return nil, false, err
	}
	limit, err := api.ListSize("limit", r.Limit)
	if err != nil {
		return nil, false, err
	}
	own := s.ownFaultyReplicas()
	if r.Own {
		return own, false, nil
	}
	roster, err := s.roster(ctx)
	if err != nil {
		return nil, false, err
	}
	f := waitingFilter{registered: roster.registered, faulty: map[meta.ShardID][]Fault{}, only: r.Brokers}
	for _, shard := range append(own, s.otherFaultyReplicas(ctx, roster.registered)...) {
		f.faulty[shard.ID] = append(f.faulty[shard.ID], shard.Missing...)
	}
	if len(f.faulty) == 0 { // The placement alone decides then, so the census can show that no shard waits.
		placements, err := s.broker.Census().Placements(ctx)
		waits := func(p catalog.Placement) bool { _, waits := f.judge(p.Row); return waits }
		if err == nil && !slices.ContainsFunc(placements, waits) {
			return nil, false, nil
		}
	}
	rows := s.catalog.Shards().EachServed(ctx)
	if len(r.Brokers) > 0 {
		rows = s.coordinatorsFirst(ctx, rows)
	}
	for row, err := range rows {
		if err != nil {
			return nil, false, err
		}
		shard, waits := f.judge(row)
		if !waits {
			continue
		}
		if len(shards) == limit {
			return shards, true, nil
		}
		shards = append(shards, shard)
	}
	return shards, false, nil
}

// waitingFilter decides which shards are listed.
type waitingFilter struct {
	registered []api.Registration
	faulty     map[meta.ShardID][]Fault // As the replicas' own brokers report them.
	only       []meta.BrokerID
}

func (f *waitingFilter) selects(id meta.BrokerID) bool {
	return len(f.only) == 0 || slices.Contains(f.only, id)
}

// judge describes a shard and reports whether it waits for a selected broker.
func (f *waitingFilter) judge(row catalog.ShardRow) (WaitingShard, bool) {
	missing := absentMembers(row, f.registered)
	for _, fault := range f.faulty[row.ID] {
		if slices.ContainsFunc(row.Members, func(m meta.Member) bool { return m.Storage == fault.Member.Storage }) {
			missing = append(missing, fault)
		}
	}
	selected, hasLeader := len(f.only) == 0, true
	for _, fault := range missing {
		selected = selected || f.selects(fault.Member.Broker)
		hasLeader = hasLeader && fault.Member.Storage != row.Leader.Storage
	}
	quorum := len(row.Members)-len(missing) > len(row.Members)/2
	return WaitingShard{ID: row.ID, Quorum: quorum, Missing: missing}, selected && (!quorum || !hasLeader)
}

func (s Shards) ownFaultyReplicas() (list []WaitingShard) {
	self := s.core.Self()
	for id, why := range s.broker.Ailing() {
		list = append(list, WaitingShard{ID: id, Missing: []Fault{{Member: self, Reason: why.Error()}}})
	}
	return list
}

// otherFaultyReplicas asks the other brokers. A broker that does not answer in time adds nothing.
func (s Shards) otherFaultyReplicas(ctx context.Context, registered []api.Registration) []WaitingShard {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	self := s.core.Self().Broker
	answers := make([][]WaitingShard, len(registered))
	var asking sync.WaitGroup
	for i, b := range registered {
		if b.ID == self {
			continue
		}
		asking.Go(func() {
			if list, err := s.opts.Peers.FaultyReplicas(ctx, b); err == nil {
				answers[i] = list
			}
		})
	}
	asking.Wait()
	return slices.Concat(answers...)
}

// coordinatorsFirst moves the shards of the transactions' log to the front, because others cannot be abandoned before them.
func (c *state) coordinatorsFirst(ctx context.Context, served iter.Seq2[catalog.ShardRow, error]) iter.Seq2[catalog.ShardRow, error] {
	return func(yield func(catalog.ShardRow, error) bool) {
		log := c.opts.Transactions.Log()
		exists, err := log.Exists(ctx)
		if err != nil {
			yield(catalog.ShardRow{}, err)
			return
		}
		for n := uint32(0); exists && n < log.Partitions; n++ {
			row, err := c.catalog.Shard(ctx, log.Shard(n))
			unserved := errors.Is(err, meta.ErrNotFound) || err == nil && row.State != catalog.ShardServed
			if !unserved && !yield(row, err) {
				return
			}
		}
		for row, err := range served {
			if row.ID.Stream != meta.InternalStream(log.Name) && !yield(row, err) {
				return
			}
		}
	}
}
