package model

import (
	"slices"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// folded reports whether the catalog has given up the tombstone of a deleted name.
func (r *run) folded(name string) bool {
	_, reason := try[v1.GetStreamResponse](r, &v1.GetStreamRequest{Stream: name}, streamGone...)
	if reason == accepted {
		fail("the deleted stream %s exists", name)
	}
	if reason == v1.Reason_REASON_NOT_FOUND && r.foldEvery == 0 && r.quickJobs {
		fail("the deleted stream %s has no tombstone", name)
	}
	return reason == v1.Reason_REASON_NOT_FOUND
}

// checkNothingToPurge checks that no snapshot has records of a folded name.
func (r *run) checkNothingToPurge(name string) {
	for id, snapshot := range r.snapshots {
		if s := snapshot.streams[name]; s != nil && !s.fate.purged && slices.ContainsFunc(s.shards, func(sh *shard) bool { return sh.tail() > sh.start }) {
			fail("%s was folded, although snapshot %s has its records", name, id)
		}
	}
}

// sleepThroughFold deletes streams while a broker with their replicas is away, and lets it return after their tombstones
// have left the catalog. A name may have a new stream by then.
func (r *run) sleepThroughFold() {
	if r.foldEvery == 0 {
		return
	}
	r.heal()
	r.createStream()
	var gone []*stream
	for range 3 {
		if s := r.pick(func(s *stream) bool { return isOpen(s) && !slices.Contains(gone, s) }); s != nil {
			number, _ := r.pickShard(s)
			r.write(s, number, viaConnect, r.oneIn(2))
			gone = append(gone, s)
		}
	}
	r.hurtBroker()
	for _, s := range gone {
		if r.oneIn(2) {
			r.delete(s, viaConnect)
		} else {
			r.purge(s.name)
		}
	}
	r.say("wait until a name is folded, unless snapshots keep them all")
	for i := 0; i < 20 && len(gone) > 0; i++ {
		time.Sleep(3 * time.Second)
		if slices.ContainsFunc(gone, func(s *stream) bool { return r.folded(s.name) }) {
			r.called[foldedNames] = true
			break
		}
	}
	r.createStream()
	r.heal()
	for _, s := range gone {
		for range r.target.brokers() {
			r.entry++
			eventually[v1.ReadResponse](r, staleReads, &v1.ReadRequest{Stream: s.name, Incarnation: &s.incarnation}, v1.Reason_REASON_STREAM_DELETED)
		}
	}
	r.checkAll()
}
