package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// hibernatedStates caches the states of hibernating shards. The key includes the revision of the
// shard's row, so an entry is never out of date.
type hibernatedStates = *ttlcache.Cache[rowRevision, *replica.State]

type rowRevision struct {
	id       meta.ShardID
	revision meta.Revision
}

func newHibernatedStates() hibernatedStates {
	return ttlcache.New[rowRevision, *replica.State](5*time.Minute, 1024)
}

// hibernatedState returns the offsets and positions of a shard that has no replicas, because it
// hibernates or was never used. The state is nil for any other shard. The result is linearizable:
// the shard cannot change without a change of its row, and the row is read on every call.
func (b *Broker) hibernatedState(ctx context.Context, id meta.ShardID) (*replica.State, Ends, error) {
	if s := b.shards.find(id); b.closing.Load() || s != nil && !s.mayHibernate() {
		return nil, Ends{}, nil
	}
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil || row.State != catalog.ShardHibernating && row.State != catalog.ShardCreated {
		return nil, Ends{}, err
	}
	key := rowRevision{id, row.Revision}
	state, cached := b.hibernated.Get(key)
	if row.Base.IsZero() {
		state = &replica.State{}
	} else if !cached {
		base, err := b.readBase(ctx, row)
		if err == nil {
			state, err = replica.DecodeState(base.State)
		}
		if err != nil {
			return nil, Ends{}, fmt.Errorf("reading the state of hibernating shard %s: %w", id, err)
		}
		state = state.WithoutProducers()
		b.hibernated.Put(key, state)
	}
	if len(state.Transactions().Open()) > 0 { // A restore has left them open, and only a leader ends them.
		return nil, Ends{}, nil
	}
	return state, Ends{Start: state.StartOffset(), Tail: state.NextOffset(), LastTime: state.LastTime(), Lineage: row.Lineage, Closed: state.Closed()}, nil
}

// mayHibernate reports whether the shard's row is worth reading. It is not if this replica leads the
// shard, has just seen another broker lead it, or cannot reach the catalog.
func (s *shard) mayHibernate() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.others; o != nil && o.led != nil && s.b.moment() < o.until {
		return false
	}
	return !s.serving.Load() && !s.b.registry.CutOff()
}

// basePatience is shorter than the usual timeouts of clients, so that they learn why a shard does not wake.
const basePatience = 10 * time.Second

// readBase reads the archived state from which a shard continues.
func (b *Broker) readBase(ctx context.Context, row catalog.ShardRow) (*replica.Base, error) {
	reading, cancel := tiering.WithPatience(ctx, basePatience)
	defer cancel()
	base, err := b.archiver.Base(reading, row)
	gaveUp := reading.Err() != nil && ctx.Err() == nil
	if err != nil && gaveUp {
		// The cause is not wrapped, because its deadline is not the caller's.
		return nil, meta.Errorf(meta.ErrUnavailable, "the state of shard %s is in the bucket, which does not answer: try again when the bucket is reachable (%v)", row.ID, err)
	}
	return base, err
}
