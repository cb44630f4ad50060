package group

import (
	"fmt"
	"reflect"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

type shardID struct {
	group       Name
	stream      string
	incarnation meta.Incarnation
	shard       uint32
}

type ownership struct {
	shardID
	member     string
	generation uint64
	lineage    meta.Lineage
}

// issued is a stamp, with the earliest and the latest place that it may have among all grants.
type issued struct {
	from, to int
	stamp    entry.Stamp
}

// truth is what the simulator knows from watching the log, independently of any coordinator.
type truth struct {
	violation  string
	versions   map[Name]*Group         // The newest ones that were stored in this lineage.
	joinedIn   map[string]meta.Lineage // In which each member was last added.
	grants     map[ownership]int       // The order in which they were stored.
	grantCount int
	stamps     map[shardID][]issued
}

func newTruth() truth {
	return truth{versions: map[Name]*Group{}, joinedIn: map[string]meta.Lineage{}, grants: map[ownership]int{}, stamps: map[shardID][]issued{}}
}

func (t *truth) violate(format string, args ...any) {
	if t.violation == "" {
		t.violation = fmt.Sprintf(format, args...)
	}
}

// stored takes note of a record, and checks that it takes nothing from a member that relies on it.
func (w *world) stored(value []byte) {
	r, err := decodeRecord(value)
	if err != nil {
		w.violate("G2: a stored record cannot be read: %v", err)
	}
	g := r.Group
	if g == nil || r.Lineage != w.log.lineage {
		return
	}
	w.versions[g.Name] = g
	for _, m := range g.Members {
		if m.Generation == g.Generation && g.Generation == uint64(w.log.tail()) || w.joinedIn[m.ID] == 0 {
			w.joinedIn[m.ID] = r.Lineage
		}
	}
	for _, s := range g.Streams {
		for shard, slot := range s.Shards {
			o := ownership{shardID{g.Name, s.Name, s.Incarnation, uint32(shard)}, slot.Owner, slot.Generation, r.Lineage}
			if slot.Owner != "" && w.grants[o] == 0 {
				w.grantCount++
				w.grants[o] = w.grantCount
			}
		}
	}
}

// checkOwners checks that the log gives a shard to each member that may be processing it. The log
// has one owner for a shard, so no two members may. It also shows that no member expires early.
func (w *world) checkOwners() {
	for _, m := range w.members {
		if m.protected && w.now.Before(m.lease) {
			w.checkAfterAbandon(m)
		}
		if m.lineage != w.log.lineage || !w.now.Before(m.lease) {
			continue
		}
		for _, grant := range m.active {
			if g := w.versions[m.group]; m.incarnation(grant.Stream) == w.streams[grant.Stream].Incarnation && (g == nil || g.slot(m.id, grant) == nil) {
				w.violate("G1: shard %v was taken from member %s, which has neither released it nor timed out", grant, m.id)
			}
		}
	}
}

// checkAfterAbandon checks that no shard of a member of the previous lineage has a new owner.
func (w *world) checkAfterAbandon(m *simMember) {
	g := w.versions[m.group]
	for i := 0; g != nil && i < len(m.active); i++ {
		grant := m.active[i]
		if s := g.stream(grant.Stream); s != nil && s.Incarnation == m.incarnation(s.Name) && s.Incarnation == w.streams[s.Name].Incarnation {
			if owner := s.Shards[grant.Shard].Owner; owner != "" && owner != formerMembers && owner != m.id {
				w.violate("G1: after an abandon, shard %v of member %s went to %s within its session", grant, m.id, owner)
			}
		}
	}
}

// checkAnswer checks that a member hears only of what is stored in the current lineage.
func (w *world) checkAnswer(name Name, a Assignment) {
	if joined := w.joinedIn[a.ID]; joined == 0 {
		w.violate("G2: member %s was told that it has joined, which is not stored", a.ID)
	} else if joined != w.log.lineage {
		w.violate("G6: member %s is still in its group after a restore", a.ID)
	}
	for i, stream := range a.Streams {
		for _, g := range a.Assigned {
			if g.Stream == stream && w.grants[ownership{shardID{name, stream, a.Incarnations[i], g.Shard}, a.ID, g.Generation, w.log.lineage}] == 0 {
				w.violate("G2: member %s was given shard %v, which is not stored", a.ID, g)
			}
		}
	}
}

// checkStamp checks that the stamps of a shard are in the order of its owners.
func (t *truth) checkStamp(shard shardID, now issued) {
	for _, earlier := range t.stamps[shard] {
		if order := earlier.stamp.Compare(now.stamp); earlier.to < now.from && order >= 0 || now.to < earlier.from && order <= 0 {
			if earlier.from%2 == 0 || now.from%2 == 0 { // Two resets may share a stamp.
				t.violate("G3: shard %v got the stamps %v and %v, which are not in the order of their owners", shard, earlier, now)
			}
		}
	}
	t.stamps[shard] = append(t.stamps[shard], now)
}

// checkLog checks that a trim has lost no group.
func (w *world) checkLog() {
	kept := map[Name]*Group{}
	for _, value := range w.log.values[w.log.start:] {
		if r, _ := decodeRecord(value); r.Group != nil && r.Lineage == w.log.lineage { // stored has reported any error.
			kept[r.Group.Name] = r.Group
		}
	}
	for _, name := range w.groups {
		if g := w.versions[name]; g != nil && len(g.Streams) > 0 && !reflect.DeepEqual(g, kept[name]) {
			w.violate("G2: the trimmed log does not have the newest version of group %s", name)
		}
	}
}
