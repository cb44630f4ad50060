package broker

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// Condition is the state of a broker as a whole. It is cheap to get.
type Condition struct {
	Stopping bool // the broker takes no new requests
	CutOff   bool // the broker could not renew its lease in the catalog for as long as the lease lasts
	LogFull  bool // the write-ahead log is so full that producers are slowed down
	Shards   int  // how many shards have a replica on this broker
}

// Condition returns the state of the broker as a whole.
func (b *Broker) Condition() Condition {
	c := Condition{Stopping: b.closing.Load(), CutOff: b.registry.CutOff(), Shards: b.shards.len()}
	c.LogFull, _ = b.credit.Full()
	return c
}

// Progress calls visit for each shard that this broker leads or is being elected for, if it is replicated or
// stalled. No lock is held during the call.
func (b *Broker) Progress(visit func(meta.ShardID, Progress)) {
	for _, s := range b.shards.unsorted() {
		if p := s.progress(); len(p.Followers) > 0 || p.Stalled != "" {
			visit(s.id, p)
		}
	}
}

// NotServing counts the shards that this broker holds and does not serve as their leader.
func (b *Broker) NotServing() (n int) {
	for _, s := range b.shards.unsorted() {
		if !s.serving.Load() {
			n++
		}
	}
	return n
}

// followers returns the progress of the other replicas, if this one leads.
func (s *shard) followers() []replica.Follower {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil || s.awake == nil {
		return nil
	}
	return s.awake.Followers()
}
