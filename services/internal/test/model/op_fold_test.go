package model

import (
	"slices"
	"strconv"
	"strings"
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
	r.ensureNamespace("default")
	// No snapshot keeps the names of the new streams, so they are folded soon.
	gone := []*stream{r.createIn("default", false)}
	if r.oneIn(2) {
		gone = append(gone, r.createIn("default", false))
	}
	if r.oneIn(3) {
		gone = append(gone, r.pick(func(s *stream) bool { return isOpen(s) && !slices.Contains(gone, s) }))
	}
	gone = slices.DeleteFunc(gone, func(s *stream) bool { return s == nil })
	for _, s := range gone {
		number, _ := r.pickShard(s)
		r.write(s, number, viaConnect, r.oneIn(2))
	}
	// A broker that keeps running learns of the deletes from its watch, and needs no lookup.
	away := r.anyBroker()
	r.fault = &fault{broker: away, end: r.hurt(away, oneOf(r, "kill", "kill", "stop", "cut the power of", "cut the power of", "isolate"))}
	for i, s := range gone {
		if r.oneIn(2) {
			r.delete(s, viaConnect)
		} else {
			r.purge(s.name)
		}
		if i == 0 && !r.oneIn(4) || i == len(gone)-1 { // The tombstones may go in separate folds.
			r.awaitFold(s)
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
	r.checkNoStrayReplicas()
	r.checkAll()
}

func (r *run) awaitFold(s *stream) {
	r.say("wait until %s is folded, unless a snapshot keeps it", s.name)
	for range 30 {
		time.Sleep(3 * time.Second)
		if r.folded(s.name) {
			r.called[foldedNames] = true
			return
		}
	}
}

// checkNoStrayReplicas waits until no broker has more replicas than the catalog gives it. A broker drops those of a
// deleted stream only once it has found the tombstone, so this depends on the lookup in the folded files.
func (r *run) checkNoStrayReplicas() {
	within(r.background, func() {
		assigned := map[string]uint64{}
		for _, b := range call[v1.ListBrokersResponse](r, &v1.ListBrokersRequest{CountShards: true}).GetBrokers() {
			assigned[b.GetId()] = b.GetHolds()
		}
		for _, b := range r.target.brokers() {
			_, rest, _ := strings.Cut(string(b.get("/metrics")), "\nvarve_shards ")
			text, _, _ := strings.Cut(rest, "\n")
			held, err := strconv.ParseUint(text, 10, 64)
			must(err)
			if held > assigned[b.id] {
				notYet("broker %s has %d replicas, but the catalog gives it %d", b.id, held, assigned[b.id])
			}
		}
	})
}
