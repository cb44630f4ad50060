package model

import (
	"slices"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// longBatch is a number of records whose copies do not fit into one part, although one page has them all.
const longBatch = 2200

func (r *run) failOverFeed() {
	if !r.realTime && r.quickJobs {
		r.failOverFeedBy(oneOf(r, "restart", "restart", "kill", "stop", "isolate"), r.oneIn(2))
	}
}

// failOverFeedBy takes the leader from a feed that has copies which their source has not stored as done. The next leader
// must find those, so that it neither repeats nor skips a record. Another source has no copies yet, so one
// message can have both refused and accepted parts.
func (r *run) failOverFeedBy(how string, long bool) {
	const shards = 6
	r.heal()
	r.ensureNamespace(namespaceOf(stalledPrefix))
	m, prefix := r.target.(memory), r.unique("stalled/source-")
	copied, uncopied, f := newStream(prefix+"-a", shards), newStream(prefix+"-b", shards), newStream(r.unique(stalledPrefix), 1)
	f.feed = &v1.Feed{Patterns: []string{copied.topic(), uncopied.topic()}}
	r.addFeed(f)
	for _, s := range []*stream{copied, uncopied} {
		r.say("create %v", s)
		call[v1.CreateStreamResponse](r, r.creation(s))
		r.addNew(s)
	}
	writeToAll := func(s *stream) {
		for number := range uint32(shards) {
			r.write(s, number, viaConnect, false)
		}
	}
	m.delay(time.Millisecond, 0) // Parts then wait for earlier messages, and share the next one.
	writeToAll(copied)
	if long {
		r.writeLongBatch(f, copied)
	}
	r.checkFeed(f)
	r.say("make %s refuse copies until it loses its leader", f.name)
	m.refuseCopies(f, true)
	writeToAll(uncopied)
	if how != "restart" || r.oneIn(2) { // A source whose leader survives sends only new records.
		writeToAll(copied)
	}
	if r.describeShard(f, 0).GetArchive().GetNextOffset() < r.ends(f, 0).GetTail() {
		r.called[unconfirmedCopies] = true
	}
	m.refuseCopies(f, false)
	if leader := slices.Index(m.c.Nodes, m.c.Leader(m.c.Shard(f.name, 0))); how == "restart" || leader < 0 {
		r.restartAll()
	} else {
		r.fault = &fault{broker: leader, end: r.hurt(leader, how)}
	}
	writeToAll(copied)
	r.heal()
	r.checkFeed(f)
	r.checkMissed(f, 0, false)
	m.delay(0, 0)
	r.purge(f.name) // Snapshots have its fence.
	r.delete(copied, viaConnect)
	r.delete(uncopied, viaConnect)
}

// writeLongBatch appends a batch that must be copied in several parts. The second begins in its middle.
func (r *run) writeLongBatch(f, s *stream) {
	first := s.shards[0].tail()
	r.apply(s, r.newWrite(0, viaConnect, longBatch))
	within(unattended, func() {
		copies := r.readCopies(f)[origin{s.name, s.incarnation, 0}]
		if uint64(len(copies)) < first+longBatch {
			r.checkCopies(f, s, 0, copies)
		}
		if !copies[first].appended.Equal(copies[len(copies)-1].appended) {
			r.called[splitBatch] = true
		}
	})
}
