package catalog

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Shards lists the rows of shards, and makes the transitions between their states. [Catalog.Shard] reads a single row.
// Each transition compares the row that it is given. After a lost answer, [Shards.Settle] finds out what became of it.
type Shards struct{ c *Catalog }

// validate checks that the row's fields fit its state.
func (s ShardRow) validate() error {
	switch s.State {
	case ShardCreated, ShardFilling:
		if s.Epoch != 0 || len(s.Members) != 0 || s.Leader != (meta.Member{}) {
			return meta.Invalidf("shard %s was just created but has epoch %d and %d members", s.ID, s.Epoch, len(s.Members))
		}
	case ShardServed:
		if s.Epoch == 0 {
			return meta.Invalidf("shard %s is served in epoch 0", s.ID)
		}
		if err := validateMembers(s.Members); err != nil {
			return err
		}
		if !slices.Contains(s.Members, s.Leader) {
			return meta.Invalidf("shard %s: leader %s is not a member", s.ID, s.Leader)
		}
	case ShardHibernating:
		if s.Epoch == 0 || len(s.Members) != 0 || s.Leader != (meta.Member{}) {
			return meta.Invalidf("shard %s hibernates with epoch %d and %d members", s.ID, s.Epoch, len(s.Members))
		}
	default:
		return meta.Invalidf("shard %s: unknown state %q", s.ID, s.State)
	}
	if s.Copy != nil && s.State != ShardFilling {
		return meta.Invalidf("shard %s is %s, but has the progress of a copy", s.ID, s.State)
	}
	if s.Lineage == 0 {
		return meta.Invalidf("shard %s has no lineage", s.ID)
	}
	return nil
}

// Asleep is the row of a shard that nobody holds and that goes on from a base.
func Asleep(id meta.ShardID, lineage meta.Lineage, epoch meta.Epoch, base Base) ShardRow {
	return ShardRow{ID: id, State: ShardHibernating, Lineage: lineage, Epoch: epoch, Base: base, Committed: base.Through, End: base.Through}
}

// validateMembers wants 1 to MaxMembers members, sorted, each broker and each
// storage once, none of them blank.
func validateMembers(ms []meta.Member) error {
	if len(ms) == 0 || len(ms) > MaxMembers {
		return meta.Invalidf("%d members: want 1 to %d", len(ms), MaxMembers)
	}
	for i, m := range ms {
		if err := m.Broker.Validate(); err != nil {
			return err
		}
		if m.Storage.IsZero() {
			return meta.Invalidf("member %s has no storage id", m.Broker)
		}
		if i > 0 && cmp.Compare(ms[i-1].Broker, m.Broker) >= 0 {
			return meta.Invalidf("members %s and %s are not in order, or a broker is listed twice", ms[i-1], m)
		}
		for _, o := range ms[:i] {
			if o.Storage == m.Storage {
				return meta.Invalidf("storage %s is the member of two brokers", m.Storage)
			}
		}
	}
	return nil
}

func sorted(ms []meta.Member) []meta.Member {
	ms = slices.Clone(ms)
	slices.SortFunc(ms, meta.Member.Compare)
	return ms
}

// same reports whether two rows say the same, whatever revision they stand at
// and however often they were rewritten to settle an outcome.
func (s ShardRow) same(o ShardRow) bool {
	s.Moves, o.Moves = 0, 0
	return bytes.Equal(encodeShard(s), encodeShard(o))
}

// Member returns the member of that broker, if there is one.
func (s ShardRow) Member(b meta.BrokerID) (meta.Member, bool) {
	for _, m := range s.Members {
		if m.Broker == b {
			return m, true
		}
	}
	return meta.Member{}, false
}

// MayForget reports whether this row alone lets a copy of the shard be forgotten
// that follows a lineage, promised an epoch and knows a commit mark. Everything
// else needs a tombstone or an operator's word; the copy is kept and reported.
//
// While the epoch that the copy promised is led, its leader may be copying to it to make
// it a member, and count on what it holds before the row says so.
func (s ShardRow) MayForget(lineage meta.Lineage, promise meta.Epoch, mark meta.LSN) bool {
	end, led := s.Committed, s.Epoch
	if s.State == ShardHibernating {
		end, led = max(end, s.End), led+1
	}
	return s.Epoch > 0 && s.Lineage >= lineage && led > promise && end >= mark
}

// rewrite is the operations that turn one shard row into the next: the row, the copy for
// each member's broker, and when it has to be woken. from is nil for a new row, to for a removal.
func rewrite(from, to *ShardRow, keepIndex bool) []kvstore.Op {
	ops := expiry(from, to)
	var value []byte
	if to != nil {
		value = encodeShard(*to)
		ops = append(ops, kvstore.Op{Key: shardKey(to.ID), Value: value})
		for _, m := range to.Members {
			ops = append(ops, kvstore.Op{Key: byBrokerKey(m.Broker, to.ID), Value: value})
		}
	} else {
		ops = append(ops, kvstore.Op{Key: shardKey(from.ID), Delete: true}, kvstore.Op{Key: cutsKey(from.ID), Delete: true})
	}
	if from == nil || keepIndex {
		return ops
	}
	for _, m := range from.Members {
		if to != nil {
			if _, still := to.Member(m.Broker); still {
				continue
			}
		}
		ops = append(ops, kvstore.Op{Key: byBrokerKey(m.Broker, from.ID), Delete: true})
	}
	return ops
}

// expiry moves a shard in the index of those that must be woken.
func expiry(from, to *ShardRow) (ops []kvstore.Op) {
	was, is := "", ""
	if from != nil && from.NextExpiry > 0 {
		was = expiryKey(from.NextExpiry, from.ID)
	}
	if to != nil && to.NextExpiry > 0 {
		is = expiryKey(to.NextExpiry, to.ID)
	}
	if was == is {
		return nil
	}
	if was != "" {
		ops = append(ops, kvstore.Op{Key: was, Delete: true})
	}
	if is != "" {
		ops = append(ops, kvstore.Op{Key: is, Value: encodeNumber(0)})
	}
	return ops
}
