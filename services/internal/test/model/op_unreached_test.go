package model

import (
	"maps"
	"slices"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// incomplete is a snapshot that could not reach some shards. The records of only one stream change while it is kept.
type incomplete struct {
	*v1.Snapshot
	held *model
	name string   // Of that stream.
	safe []uint64 // The snapshot has at least the records below these offsets.

	restored bool // There has been a restore since.
	rewound  bool // It returned to an earlier snapshot.
}

func (u *incomplete) lacks(stream string, number int) bool {
	return slices.ContainsFunc(u.GetMissingShards(), func(m *v1.MissingShard) bool {
		return m.GetStream() == stream && int(m.GetShard()) == number
	})
}

// useIncompleteSnapshot takes a snapshot while two brokers are down. After more changes, and perhaps an abandon
// or another restore, it undeletes a stream from that snapshot and restores it.
func (r *run) useIncompleteSnapshot() {
	s := r.pick(isUnfenced)
	if _, inMemory := r.target.(memory); s == nil || !inMemory || !r.everyBrokerHoldsAll() || r.full(s.namespace()) {
		return
	}
	earlier := r.uncheckedSnapshot(false)
	if r.oneIn(2) {
		r.extend(s)
	}
	u := &incomplete{name: s.name, safe: s.tails()}
	number, _ := r.pickShard(s)
	r.write(s, number, viaConnect, false)
	survivor, how := r.random.IntN(3), oneOf(r, "kill", "kill", "replace the disk of")
	r.hurtOthers(survivor, how)
	u.Snapshot, u.held = r.trySnapshot(), r.clone()
	r.say("take snapshot %s, which lacks %d shards", u.GetId(), u.GetMissing())
	if u.GetState() != "kept" {
		fail("the snapshot without a majority is {%v}, want it kept", u.Snapshot)
	}
	if how == "kill" {
		r.target.start()
		r.checkHealth()
	} else {
		r.abandon(survivor, s, u.safe)
	}
	r.write(s, number, viaConnect, true)
	r.advance(s)
	if !r.oneIn(3) {
		u.restored, u.rewound = true, !r.oneIn(3)
		if u.rewound {
			r.restore(restoration{snapshot: earlier})
			r.returnTo(r.snapshots[earlier])
		} else {
			r.restore(restoration{stopped: true})
		}
		if !r.oneIn(3) {
			r.advance(r.streams[u.name])
		}
	}
	r.undeleteIncomplete(u)
	r.restoreIncomplete(u)
	r.checkAll()
}

// extend adds records to a stream, and archives them.
func (r *run) extend(s *stream) {
	before := s.tails()
	for range r.between(0, 2) {
		r.transactIn(s)
	}
	chosen, _ := r.pickShard(s)
	for number, sh := range s.shards {
		if uint32(number) == chosen || sh.tail() > before[number] {
			r.write(s, uint32(number), viaConnect, true)
		}
	}
}

// advance extends a stream, moves a group or a start offset forward, and archives that.
func (r *run) advance(s *stream) {
	r.extend(s)
	number, sh := r.pickShard(s)
	if group := oneOf(r, groupNames(s)...); s.queues[group] == nil && r.oneIn(2) {
		r.say("commit %d for group %s in shard %d of %s", sh.tail(), group, number, s.name)
		r.commit(s, group, number, sh.tail(), false)
		sh.positions[group] = sh.tail()
	}
	if r.oneIn(3) {
		before := r.between(0, sh.tail())
		r.say("trim shard %d of %s before %d", number, s.name, before)
		call[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Shard: number, Before: before})
		s.trim(number, before)
	}
	r.write(s, number, viaConnect, true)
	r.keepCursors(s)
	oneOf(r, r.updateStream, r.idle)()
}

// undeleteIncomplete checks a copy of the stream, and learns from it where the snapshot's shards end.
func (r *run) undeleteIncomplete(u *incomplete) {
	held := u.held.streams[u.name]
	s := held.clone()
	s.name, s.fate = r.unique(s.namespace()+"/partial-"), new(fate)
	r.say("undelete %s from snapshot %s as %s", u.name, u.GetId(), s.name)
	for number, sh := range held.shards {
		if !u.lacks(u.name, number) {
			u.safe[number] = sh.tail()
			continue
		}
		expect[v1.UndeleteStreamResponse](r, &v1.UndeleteStreamRequest{
			Stream: u.name, Snapshot: u.GetId(), Replace: true, RequestId: r.unique("id-"),
		}, v1.Reason_REASON_INVALID_ARGUMENT)
	}
	r.awaitUndelete(&v1.UndeleteStreamRequest{Stream: u.name, Snapshot: u.GetId(), As: s.name, RequestId: r.unique("id-")})
	r.beginEra()
	r.addUndeleted(s)
	for number, tail := range r.observeTails(s, u.safe) {
		s.truncate(number, tail)
		held.truncate(number, tail)
	}
	r.checkStream(s)
	r.delete(s, viaConnect)
}

// restoreIncomplete gives each unreached shard its newest records if those continue the snapshot's. Otherwise the
// shard must return to the snapshot, and be reported as a loss.
func (r *run) restoreIncomplete(u *incomplete) {
	r.awaitDeletes()
	r.target.destroy()
	o := restoration{snapshot: u.GetId(), into: r.oneIn(3)}
	losses := r.target.(memory).losses(o)
	r.say("a dry run with snapshot %s reports the losses %v", u.GetId(), losses)
	lost := map[place]bool{}
	for _, loss := range losses {
		name := loss.Shard.Stream
		if !u.restored || !name.Internal() && !u.lacks(name.String(), int(loss.Shard.Shard)) {
			fail("the restore reports the loss %q, want none there", loss)
		}
		lost[place{u.held.streams[name.String()], loss.Shard.Shard}] = true
	}
	for _, s := range u.held.list("") {
		current := r.streams[s.name]
		// The model does not know a feed's log, a table's, to which expiry adds, or the lists of aborted records.
		unknown := isFeed(s) || s.table && u.rewound || r.chunkRanges > 0 && (s.table || s.everAborted() || current.everAborted())
		for number, sh := range s.shards {
			newest, reported := current.shards[number], lost[place{s, uint32(number)}]
			continues := newest.tail() >= sh.tail() && slices.Equal(newest.records[:sh.tail()], sh.records)
			switch {
			case !u.lacks(s.name, number):
			case continues && !reported:
				s.append(uint32(number), newest.records[sh.tail():]...)
				positions := maps.Clone(sh.positions) // They stay those of the snapshot, where the trim has not moved them.
				s.trim(uint32(number), newest.start)
				sh.positions = positions
				sh.last = newest.last
				r.called[restoredUnreached] = true
			case !reported || continues && !unknown:
				fail("shard %d of %s has %q in the snapshot and %q now; a loss is reported: %t", number, s.name, sh.records, newest.records, reported)
			}
		}
	}
	o.acceptLoss = len(losses) > 0
	r.replaceCluster(o)
	r.returnTo(u.held)
	if !o.into {
		r.dropSnapshot(u.GetId())
	}
}
