package control

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Place chooses the members of a shard that is being formed, at most copies of
// them; the first one should lead. They lie in as many zones as there are, and a
// stream's shards are spread evenly. A draining broker is taken only where there are too few others.
// Fewer brokers give fewer members. Pure.
func Place(id meta.ShardID, brokers []catalog.BrokerRow, copies int) []meta.Member {
	if len(brokers) == 0 || copies <= 0 {
		return nil
	}
	if id.Stream.Internal() {
		return placeByHash(id, brokers, copies)
	}
	r := newRing(id, brokers, copies)
	var members []meta.Member
	for shard := range int(id.Shard%meta.MaxShards) + 1 {
		members = r.place(r.turn(shard))
	}
	return members
}

// placeByHash is the placement of releases up to 0.4.0. Internal streams keep it, because brokers of all releases
// must agree on the coordinator of a shard that has no replicas. Otherwise no snapshot would be atomic.
func placeByHash(id meta.ShardID, brokers []catalog.BrokerRow, copies int) (members []meta.Member) {
	var chosen []catalog.BrokerRow
	for len(chosen) < min(copies, catalog.MaxMembers) {
		b, ok := newcomer(id, brokers, chosen)
		if !ok {
			break
		}
		chosen = append(chosen, b)
		members = append(members, member(b))
	}
	return members
}

// newcomer is the broker that should hold a shard besides those that do.
func newcomer(id meta.ShardID, brokers, holders []catalog.BrokerRow) (best catalog.BrokerRow, ok bool) {
	type rank struct {
		draining bool
		crowd    int // holders in its zone
		score    uint64
	}
	better := func(a, b rank) bool {
		switch {
		case a.draining != b.draining:
			return b.draining
		case a.crowd != b.crowd:
			return a.crowd < b.crowd
		}
		return a.score > b.score
	}
	var top rank
	for _, b := range brokers {
		if slices.ContainsFunc(holders, func(h catalog.BrokerRow) bool { return h.ID == b.ID }) {
			continue
		}
		r := rank{draining: b.Draining, score: score(id, b.ID)}
		for _, h := range holders {
			if h.Zone == b.Zone {
				r.crowd++
			}
		}
		if !ok || better(r, top) {
			best, top, ok = b, r, true
		}
	}
	return best, ok
}

// Successor chooses whom a shard's next epoch is to be granted: a member that is
// registered under the storage id that its row says, does not drain, and is not the
// one named. ok is false when there is none. Pure.
func Successor(row catalog.ShardRow, brokers []catalog.BrokerRow, not meta.BrokerID) (best catalog.BrokerRow, ok bool) {
	for _, b := range brokers {
		if b.ID == not || b.Draining || !slices.Contains(row.Members, member(b)) {
			continue
		}
		if !ok || score(row.ID, b.ID) > score(row.ID, best.ID) {
			best, ok = b, true
		}
	}
	return best, ok
}

func member(b catalog.BrokerRow) meta.Member { return meta.Member{Broker: b.ID, Storage: b.Storage} }

// score is a broker's weight in the choice of a shard (rendezvous hashing): evenly
// spread, and a broker that comes or goes changes only what it wins or had won.
func score(id meta.ShardID, b meta.BrokerID) uint64 {
	sum := sha256.Sum256([]byte(id.Key() + "/" + string(b)))
	return binary.BigEndian.Uint64(sum[:])
}
