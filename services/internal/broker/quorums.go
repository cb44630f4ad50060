package broker

import (
	"slices"

	"github.com/varve-io/varve/meta"
)

// This file tells without the catalog whether a stop takes the quorum of a shard. A leader knows the members of its
// shards, and a follower knows its leader.

// Quorums is what a stop does to some shards of the stopping broker. Its JSON is sent between brokers.
type Quorums struct {
	// Brokers have replicas of those shards.
	Brokers []meta.BrokerID `json:"brokers"`
	// Lost says that one of the shards has no quorum among the brokers that stay.
	Lost bool `json:"lost"`
	// Incomplete says that the broker has yet to lead an unarchived shard that it led before its start.
	Incomplete bool `json:"incomplete"`
}

// Add counts a shard with the given members.
func (q *Quorums) Add(members []meta.BrokerID, d Departure) {
	q.Merge(Quorums{Brokers: members, Lost: !hasMajority(members, d.Staying)})
}

// Merge adds the brokers and the losses of other shards.
func (q *Quorums) Merge(other Quorums) {
	q.Lost = q.Lost || other.Lost
	for _, id := range other.Brokers {
		if !slices.Contains(q.Brokers, id) {
			q.Brokers = append(q.Brokers, id)
		}
	}
}

// LosesReplicated reports whether a quorum is lost while the stopping broker is not the only one that is missing.
func (q *Quorums) LosesReplicated(d Departure) bool {
	return q.Lost && len(q.Brokers)-len(d.Staying) > 1
}

// LedQuorums returns what a stop does to the shards whose members this broker knows, because it leads them.
func (b *Broker) LedQuorums(d Departure) (q Quorums) {
	for _, s := range b.shards.unsorted() {
		members := s.lockedMemberBrokers()
		if members == nil {
			q.Incomplete = q.Incomplete || s.awaitsOwnElection()
			continue
		}
		if slices.Contains(members, d.Broker.Broker) && s.leader() == b.self.Broker {
			q.Add(members, d)
		}
	}
	return q
}

// UnarchivedWithout counts the unarchived shards whose leader is not known to be among the given ones, and names some.
func (b *Broker) UnarchivedWithout(leaders []meta.BrokerID) (count int, some []meta.ShardID) {
	for _, s := range b.shards.unsorted() {
		if s.needsArchive() && !slices.Contains(leaders, s.leader()) {
			count++
			some = appendNamed(some, s.id)
		}
	}
	return count, some
}

func (s *shard) needsArchive() bool {
	st := archiveShard{s}.Status()
	return st.Unarchived() && !s.untrusted()
}

// leader returns the leader in the newest row that the replica was given, or "" if it has had none since the start.
func (s *shard) leader() meta.BrokerID {
	if s.serving.Load() {
		return s.b.self.Broker
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.awake == nil && s.asleep == nil {
		return ""
	}
	return s.core().Status().Leader.Broker
}

// awaitsOwnElection reports whether the followers of an unarchived shard may still take this broker for its leader.
func (s *shard) awaitsOwnElection() bool {
	if !s.ledBefore.Load() || !s.needsArchive() {
		return false
	}
	leader := s.leader()
	return leader == "" || leader == s.b.self.Broker
}
