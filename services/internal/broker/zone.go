package broker

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// maxReadLag is how many entries a follower may lack for a reader to be sent to it.
const maxReadLag = 4096

// InZone reports whether this broker is in a client's zone.
func (b *Broker) InZone(zone string) bool {
	return zone != "" && b.opts.Cluster.Zone == zone
}

// Nearer returns a broker that is in a client's zone, unlike this one, and can serve a shard. For records
// in the archive that is any. Otherwise it is a follower that keeps up with this broker's leadership.
func (b *Broker) Nearer(id meta.ShardID, zone string, archived bool) (_ meta.BrokerID, ok bool) {
	if zone == "" || b.InZone(zone) {
		return "", false
	}
	usable := func(r catalog.BrokerRow) bool {
		return r.Zone == zone && !r.Draining && b.network.Reaches(r.ID) && !b.Fitness().Of(r).Impaired()
	}
	if archived {
		var near []catalog.BrokerRow
		for _, r := range b.registry.All() {
			if usable(r) {
				near = append(near, r)
			}
		}
		if len(near) > 0 {
			return b.opts.Cluster.Place(id, near, 1)[0].Broker, true
		}
	} else if s := b.serving(id, nil); s != nil {
		s.reconnect(true)
		for _, f := range s.followers() {
			if r, _ := b.registry.Find(f.Member.Broker); f.Fault == "" && f.Behind <= maxReadLag && usable(r) {
				return r.ID, true
			}
		}
	}
	return "", false
}

func (s *readerShard) Follows() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.awake == nil || s.err() != nil || s.corruption != nil || s.b.network == nil {
		return false
	}
	leader, ok := s.awake.Follows()
	return ok && s.b.network.Reaches(leader) && !s.b.registry.CutOff() && !s.b.closing.Load()
}
