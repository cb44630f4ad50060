package broker

import "github.com/varve-io/varve/meta"

// FollowedLeader returns the broker that this broker's replica of a shard follows, if it is connected to that
// broker. It does not read the catalog, so the result may be out of date. A caller that the named broker sends
// back must find the leader in the usual way, as [Broker.Append] does.
func (b *Broker) FollowedLeader(id meta.ShardID) (leader meta.BrokerID, ok bool) {
	s := b.shards.find(id)
	if s == nil || s.serving.Load() {
		return "", false
	}
	if b.closing.Load() || b.registry.CutOff() {
		return "", false
	}
	leader, ok = s.followed()
	return leader, ok && b.network.Connected(leader)
}

// followed returns the leader that the replica follows, unless the shard is asleep or gone.
func (s *shard) followed() (leader meta.BrokerID, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.awake == nil || s.gone != nil {
		return "", false
	}
	return s.awake.Follows()
}
