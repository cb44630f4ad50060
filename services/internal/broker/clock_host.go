package broker

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// clockHost implements [clock.Host].
type clockHost struct{ b *Broker }

func (h clockHost) LastAppendTime() (last meta.Micros) {
	for _, s := range h.b.shards.unsorted() {
		last = max(last, s.view().LastTime)
	}
	return last
}

func (h clockHost) BytesLogged() int64 { return h.b.upkeep.Logged() }

func (h clockHost) ExpiryResumed() {
	h.b.archiver.ExpireAll()
	h.b.purgeSoon() // It wakes hibernating shards.
}

// now returns the time for an entry that needs no time of its own. s.mu is held.
func (s *shard) now() meta.Micros { return s.b.wallClock.CommandTime(s.otherReplicas()) }

// stamp returns the time for a proposal. s.mu is held.
func (s *shard) stamp(kind replica.ProposeKind) meta.Micros {
	if kind != replica.ProposeBatch && kind != replica.ProposePosition {
		return s.now()
	}
	now := s.b.wallClock.AppendTime(s.otherReplicas())
	if kind == replica.ProposeBatch {
		return s.afterFeedsBegan(now)
	}
	return now
}

// otherReplicas returns the brokers that hold the shard's other replicas. s.mu is held.
func (s *shard) otherReplicas() []meta.BrokerID {
	if s.others == nil {
		return nil
	}
	return s.others.brokers
}
