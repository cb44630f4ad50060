package model

import (
	"cmp"
	"slices"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func (r *run) takeSnapshot() { r.checkSnapshot(r.snapshot()) }

// snapshot takes a snapshot that has every shard's newest records, and returns its id.
func (r *run) snapshot() string {
	id := r.uncheckedSnapshot(false)
	r.log[len(r.log)-1] += ", and run fsck"
	r.checkBucket()
	return id
}

// uncheckedSnapshot runs no fsck. If the bucket is damaged, the snapshot may be unable to show that it is atomic.
func (r *run) uncheckedSnapshot(damaged bool) string {
	r.heal()
	if ids := sortedKeys(r.snapshots); len(ids) >= 2 {
		r.dropSnapshot(r.choose(ids))
	}
	r.say("take a snapshot")
	// The simulated clock may not have moved since the last commit. A restore cannot tell that a commit
	// of the same microsecond came before the snapshot, and would set it back.
	time.Sleep(time.Microsecond)
	id := call[v1.CreateSnapshotResponse](r, &v1.CreateSnapshotRequest{}).GetSnapshot().GetId()
	r.log[len(r.log)-1] = "take snapshot " + id
	var taken *v1.Snapshot
	within(patience, func() {
		taken = call[v1.ListSnapshotsResponse](r, &v1.ListSnapshotsRequest{Snapshot: id}).GetSnapshots()[0]
		if taken.GetState() != "kept" {
			notYet("the snapshot is %s, want it kept", taken.GetState())
		}
	})
	if taken.GetMissing() > 0 || taken.GetNotAtomic() && !damaged {
		fail("the snapshot of a healthy cluster is incomplete: %v", taken)
	}
	r.snapshots[id] = r.clone()
	return id
}

// trySnapshot takes a snapshot that may fail or lack shards. It returns nil if that has failed and is gone.
func (r *run) trySnapshot() (got *v1.Snapshot) {
	id := call[v1.CreateSnapshotResponse](r, &v1.CreateSnapshotRequest{}).GetSnapshot().GetId()
	within(max(r.background, 15*time.Minute), func() { // Each pass may wait minutes for a shard.
		got = nil
		if list, reason := try[v1.ListSnapshotsResponse](r, &v1.ListSnapshotsRequest{Snapshot: id}, v1.Reason_REASON_NOT_FOUND); reason == accepted {
			got = list.GetSnapshots()[0]
		}
		if got.GetState() == "taking" {
			notYet("snapshot %s does not finish", id)
		}
	})
	return got
}

// checkSnapshot restores a snapshot into another bucket, and compares that cluster with the model.
func (r *run) checkSnapshot(id string) {
	r.say("run fsck, restore snapshot %s into another bucket, and check that cluster", id)
	r.checkBucket()
	r.checkRestore(restoration{snapshot: id}, r.snapshots[id])
}

// checkRestore restores into another bucket, and compares that cluster with a model.
func (r *run) checkRestore(o restoration, want *model) {
	r.inCopy(o, func(copied *run) {
		copied.returnTo(want)
		copied.compare()
	})
}

// inCopy restores into another bucket, and lets do examine that cluster.
func (r *run) inCopy(o restoration, do func(*run)) {
	copied := *r
	copied.beginEra()
	o.brokers, o.into = 1, true
	copied.target, copied.deletedAt, copied.aside = r.target.restore(o), nil, true
	defer copied.target.destroy()
	do(&copied)
}

// returnTo sets the model to that of a snapshot. Streams that were deleted since stay deleted.
func (r *run) returnTo(held *model) {
	r.model = held.only(func(s *stream) bool { return !s.fate.deleted })
	if !r.aside {
		r.limitCursors()
	}
	for _, s := range r.list("") {
		r.awaitBurials(s)
	}
}

// awaitBurials lets a stream from a snapshot store the dead letters that the model expects.
func (r *run) awaitBurials(s *stream) {
	for name, q := range s.queues {
		if q.burying {
			r.awaitLetters(s, name)
			q.burying = false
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
	if source != nil {
		r.undeleteFrom(id, source)
	}
}

func (r *run) undeleteFrom(id string, source *stream) {
	name := cmp.Or(oneOf(r, "", r.freeName()), source.name)
	if isFeed(source) {
		name = source.name
	}
	if r.full(namespaceOf(name)) {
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
	r.beginEra()
	r.awaitUndelete(request)
	if replaced != nil {
		r.remove(replaced)
	}
	s := source.clone()
	s.name, s.fate = name, new(fate)
	r.addUndeleted(s)
	r.awaitBurials(s)
}

// addUndeleted is add for a stream whose records come from a snapshot.
func (r *run) addUndeleted(s *stream) {
	s.push.since = r.serial.Load() + 1
	if !isFeed(s) {
		s.since = r.serial.Load()
		s.recovered = slices.ContainsFunc(r.list(s.namespace()+"/"), isFeed)
	}
	r.add(s)
	r.resumeUndeletedQueues(s)
}

func (r *run) awaitUndelete(request *v1.UndeleteStreamRequest) {
	within(patience, func() {
		if !call[v1.UndeleteStreamResponse](r, request).GetDone() {
			notYet("the undelete does not finish")
		}
	})
}

// checkPurges tries to undelete every purged stream.
func (r *run) checkPurges() {
	for _, id := range sortedKeys(r.snapshots) {
		for _, s := range r.snapshots[id].list("") {
			if s.fate.purged && !r.full(s.namespace()) {
				expect[v1.UndeleteStreamResponse](r, &v1.UndeleteStreamRequest{
					Stream: s.name, Snapshot: id, As: s.namespace() + "/purged", RequestId: r.unique("id-"),
				}, v1.Reason_REASON_NOT_FOUND)
			}
		}
	}
}
