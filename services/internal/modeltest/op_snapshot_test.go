package modeltest

import (
	"cmp"
	"slices"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func (r *run) takeSnapshot() { r.checkSnapshot(r.snapshot()) }

// snapshot takes a snapshot that has every shard's newest records, and returns its id.
func (r *run) snapshot() string {
	r.heal()
	if ids := sortedKeys(r.snapshots); len(ids) >= 2 {
		r.dropSnapshot(r.choose(ids))
	}
	r.say("take a snapshot")
	id := call[v1.CreateSnapshotResponse](r, &v1.CreateSnapshotRequest{}).GetSnapshot().GetId()
	r.log[len(r.log)-1] = "take snapshot " + id + ", and run fsck"
	var taken *v1.Snapshot
	within(patience, func() {
		taken = call[v1.ListSnapshotsResponse](r, &v1.ListSnapshotsRequest{Snapshot: id}).GetSnapshots()[0]
		if taken.GetState() != "kept" {
			fail("the snapshot is %s, want it kept", taken.GetState())
		}
	})
	if taken.GetMissing() > 0 {
		fail("the snapshot of a healthy cluster is incomplete: %v", taken)
	}
	r.snapshots[id] = r.clone()
	r.checkBucket()
	return id
}

// checkSnapshot restores a snapshot into another bucket, and compares that cluster with the model.
func (r *run) checkSnapshot(id string) {
	r.say("run fsck, restore snapshot %s into another bucket, and check that cluster", id)
	r.checkBucket()
	copied := *r
	copied.target = r.target.restore(restoration{brokers: 1, snapshot: id, into: true})
	defer copied.target.destroy()
	copied.deletedAt = nil
	copied.returnTo(r.snapshots[id])
	copied.compare()
}

// returnTo sets the model to that of a snapshot. Streams that were deleted since stay deleted.
func (r *run) returnTo(held *model) {
	r.model = held.only(func(s *stream) bool { return !s.fate.deleted })
	for _, s := range r.list("") {
		for _, name := range sortedKeys(s.queues) {
			if s.queues[name].fate.deleted && r.avoids(restoreLosesDeadLetters) {
				r.dropQueue(s, name)
			}
		}
	}
}

func (r *run) deleteSnapshot() {
	if id := r.choose(sortedKeys(r.snapshots)); id != "" {
		r.dropSnapshot(id)
	}
}

func (r *run) dropSnapshot(id string) {
	r.say("delete snapshot %s", id)
	once[v1.DeleteSnapshotResponse](r, &v1.DeleteSnapshotRequest{Snapshot: id}, v1.Reason_REASON_NOT_FOUND)
	delete(r.snapshots, id)
}

// dropAllSnapshots includes the scheduled ones.
func (r *run) dropAllSnapshots() {
	for _, s := range r.listSnapshots() {
		if state := s.GetState(); state == "taking" || state == "kept" {
			r.dropSnapshot(s.GetId())
		}
	}
}

func (r *run) listSnapshots() []*v1.Snapshot {
	return call[v1.ListSnapshotsResponse](r, &v1.ListSnapshotsRequest{}).GetSnapshots()
}

func (r *run) undelete() {
	id := r.choose(sortedKeys(r.snapshots))
	if id == "" {
		return
	}
	source := r.snapshots[id].streams[r.choose(sortedKeys(r.snapshots[id].streams))]
	if source == nil {
		return
	}
	name := cmp.Or(oneOf(r, "", r.freeName()), source.name)
	if r.full(namespaceOf(name)) || source.fate.purged && !r.refusesUndelete(source) {
		return
	}
	r.ensureNamespace(namespaceOf(name))
	replaced := r.streams[name]
	r.say("undelete %s from snapshot %s as %s, replace: %t", source.name, id, name, replaced != nil)
	request := &v1.UndeleteStreamRequest{
		Stream: source.name, Snapshot: id, As: name, Replace: replaced != nil, RequestId: r.unique("id-"),
	}
	if source.fate.purged {
		expect[v1.UndeleteStreamResponse](r, request, v1.Reason_REASON_NOT_FOUND)
		return
	}
	within(patience, func() {
		if !call[v1.UndeleteStreamResponse](r, request).GetDone() {
			fail("the undelete does not finish")
		}
	})
	if replaced != nil {
		r.remove(replaced)
	}
	s := source.clone()
	s.name, s.fate = name, new(fate)
	for _, q := range s.queues {
		q.fate = new(fate)
		if r.avoids(restoreLosesDeadLetters) {
			q.hadLetters = false
			q.dead, q.jobs = nil, slices.DeleteFunc(q.jobs, func(j job) bool { return j.redriven })
		}
	}
	r.add(s)
}

// refusesUndelete reports whether a stream of a snapshot must not come back. A purged one without records may.
func (r *run) refusesUndelete(s *stream) bool {
	hasRecords := len(s.keys) > 0 || slices.ContainsFunc(s.shards, func(sh *shard) bool { return len(sh.live()) > 0 })
	return s.fate.purged && hasRecords && (!s.fate.restored || !r.avoids(purgeUndoneByRestore))
}

// checkPurges tries to undelete every purged stream.
func (r *run) checkPurges() {
	for _, id := range sortedKeys(r.snapshots) {
		for _, s := range r.snapshots[id].list("") {
			if r.refusesUndelete(s) && !r.full(s.namespace()) {
				expect[v1.UndeleteStreamResponse](r, &v1.UndeleteStreamRequest{
					Stream: s.name, Snapshot: id, As: s.namespace() + "/purged", RequestId: r.unique("id-"),
				}, v1.Reason_REASON_NOT_FOUND)
			}
		}
	}
}
