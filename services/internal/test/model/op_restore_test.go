package model

import (
	"slices"
	"strings"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// restore destroys the cluster, and continues with one that is restored from the bucket.
func (r *run) restore(o restoration) {
	r.heal()
	r.awaitDeletes()
	if o.stopped {
		r.stopAll()
	}
	r.target.destroy()
	r.replaceCluster(o)
}

// replaceCluster restores a cluster that has been destroyed.
func (r *run) replaceCluster(o restoration) {
	o.brokers, o.acceptLoss = r.brokers, r.oneIn(4) || o.acceptLoss
	flags := o.flags()
	for _, i := range o.logs {
		flags = append(flags, "--logs="+r.target.brokers()[i].id)
	}
	if o.into {
		flags = append(flags, "--into=ANOTHER")
	}
	if o.fromCopy {
		flags = append(flags, "--from=SECOND")
	}
	if o.into || o.fromCopy {
		clear(r.snapshots)
	}
	r.say("lose the cluster, and run %s", strings.Join(append([]string{"varve restore"}, flags...), " "))
	if r.oneIn(3) && o.logs == nil { // Each run copies the logs, which is costly.
		dry := o
		dry.dryRun = true
		r.target.restore(dry)
	}
	r.beginEra()
	r.target, r.restored, r.inherited = r.target.restore(o), !o.into, false
	clear(r.deletedAt)
	steps := strings.Join(call[v1.GetClusterHealthResponse](r, &v1.GetClusterHealthRequest{}).GetSteps(), "; ")
	if strings.Contains(steps, "inherit") == o.into || strings.Contains(steps, "confirm-settings") && o.snapshot == "" && !o.fromCopy {
		fail("the remaining steps are %q", steps)
	}
	call[v1.ConfirmSettingsResponse](r, &v1.ConfirmSettingsRequest{})
	r.checkHealth()
}

// awaitDeletes waits until the deletes of streams and snapshots have reached the bucket.
func (r *run) awaitDeletes() {
	within(r.background, func() {
		for _, s := range r.listSnapshots() {
			if s.GetState() == "leaving" {
				notYet("snapshot %s is still being deleted", s.GetId())
			}
		}
		r.checkTombstonesWritten()
	})
}

// restoreLatest makes changes after the last snapshot. The restore must have those that were archived.
func (r *run) restoreLatest() {
	r.snapshot()
	if r.oneIn(2) {
		oneOf(r, r.deleteStream, r.purgeName)()
	}
	oneOf(r, r.updateStream, r.deleteQueue)()
	if name := r.freeName(); name != "" && namespaceOf(name) == "default" && !r.full("default") && len(r.list("default/")) > 0 {
		s := newStream(name, 2)
		r.say("create %v", s)
		call[v1.CreateStreamResponse](r, r.creation(s))
		r.addNew(s)
		r.write(s, 1, viaConnect, true)
	}
	s := r.pick(isOpen)
	var unarchived *write
	var end *v1.CheckTailResponse
	if s != nil {
		number, sh := r.pickShard(s)
		r.write(s, number, r.via(s.name, viaHTTP), true)
		unarchived = r.newWrite(number, viaConnect, 2)
		unarchived.token = sh.fence
		r.say("append to %s: %v, which the restore may lose", s.name, unarchived)
		r.send(s, unarchived)
		end = r.ends(s, number)
	}
	o := restoration{into: r.oneIn(3)}
	r.restore(o)
	if s != nil && r.ends(s, unarchived.shard).GetTail() > s.shards[unarchived.shard].tail() {
		s.append(unarchived.shard, unarchived.values...)
	} else if s != nil {
		r.checkRewound(s, end)
	}
	if r.oneIn(3) && !o.into {
		r.restore(o)
	}
	if !r.oneIn(3) { // Otherwise the next steps meet hibernating shards.
		r.checkAll()
	}
}

// checkRewound checks that a reader cannot continue from a position that a restore has cut off.
func (r *run) checkRewound(s *stream, end *v1.CheckTailResponse) {
	for sh := s.shards[end.GetShard()]; sh.tail() < end.GetTail(); {
		r.write(s, end.GetShard(), viaConnect, false)
	}
	expect[v1.ReadResponse](r, &v1.ReadRequest{
		Stream: s.name, Shard: end.GetShard(), Lineage: &end.Lineage, Start: &v1.ReadRequest_Offset{Offset: end.GetTail()},
	}, v1.Reason_REASON_REWOUND)
	r.write(s, end.GetShard(), viaConnect, true)
}

func (r *run) restoreSnapshot() {
	if id := r.choose(sortedKeys(r.snapshots)); id != "" {
		r.restoreTo(id)
	}
}

func (r *run) restoreTo(id string) {
	o := restoration{snapshot: id, into: r.oneIn(4)}
	if s := r.pick(isLog); s != nil {
		r.keepCursors(s)
	}
	held := r.snapshots[id]
	lacks := func(s *stream) bool { return held.streams[s.name] == nil || held.streams[s.name].fate != s.fate }
	r.rewound = r.rewound || slices.ContainsFunc(r.list(""), lacks)
	if r.oneIn(3) && !o.into {
		r.restore(o)
	}
	r.restore(o)
	r.returnTo(held)
	for _, other := range sortedKeys(r.snapshots) { // Whether a discarded stream is deleted yet depends on timing.
		if slices.ContainsFunc(r.snapshots[other].list(""), func(s *stream) bool { return lacks(s) && !s.fate.deleted }) {
			r.dropSnapshot(other)
		}
	}
	if !r.oneIn(3) {
		r.checkAll()
	}
}

// restorePart restores one stream or namespace, and then adopts or restores the rest.
func (r *run) restorePart() {
	chosen := r.pickAny(anyStream)
	if chosen == nil {
		return
	}
	r.snapshot()
	whole, include := r.model, oneOf(r, chosen.name, chosen.namespace())
	r.restore(restoration{include: include})
	r.model = whole.only(func(s *stream) bool { return s.name == include || s.namespace() == include })
	r.checkAll()
	leftOut := sortedKeys(whole.only(func(s *stream) bool { return r.streams[s.name] == nil }).streams)
	var reserved []string
	for _, s := range call[v1.ListLeftOutResponse](r, &v1.ListLeftOutRequest{}).GetStreams() {
		if !s.GetDiscarded() {
			reserved = append(reserved, s.GetName())
		}
	}
	if slices.Sort(reserved); !slices.Equal(reserved, leftOut) {
		fail("the reserved streams are %q, want %q", reserved, leftOut)
	}
	if name := r.choose(leftOut); name != "" {
		r.say("try to create %s", name)
		expect[v1.CreateStreamResponse](r, r.creation(newStream(name, 1)), v1.Reason_REASON_INVALID_ARGUMENT)
		if r.oneIn(2) {
			r.say("purge the left-out stream %s", name)
			once[v1.PurgeLeftOutResponse](r, &v1.PurgeLeftOutRequest{Names: []string{name}}, v1.Reason_REASON_NOT_FOUND)
			r.model, leftOut = whole, slices.DeleteFunc(leftOut, func(n string) bool { return n == name })
			r.remove(whole.streams[name])
			r.purge(name)
		}
	}
	if len(leftOut) > 0 && r.oneIn(2) {
		r.say("adopt %q", leftOut)
		once[v1.AdoptLeftOutResponse](r, &v1.AdoptLeftOutRequest{Names: leftOut}, v1.Reason_REASON_NOT_FOUND)
		r.markAdopted(whole, leftOut)
	} else {
		r.restore(restoration{})
	}
	r.model = whole
	r.checkAll()
}

// markAdopted notes that queues skip the present records of the adopted streams that a feed matches. The streams are
// adopted in an unknown order, so a feed among them may or may not have come first.
func (r *run) markAdopted(whole *model, names []string) {
	for _, name := range names {
		s := whole.streams[name]
		for _, f := range whole.streams {
			if isFeed(f) && !isFeed(s) && f.copies(name) {
				s.adopted = r.serial.Load()
			}
		}
	}
}

// restoreWithoutSnapshot restores from a bucket that has all records, and only the journal of the catalog.
func (r *run) restoreWithoutSnapshot() {
	r.heal()
	for _, s := range r.list("") { // Only an upload puts a stream and its number of shards into the bucket.
		if isOpen(s) {
			r.write(s, uint32(len(s.shards)-1), viaConnect, true)
		} else if !isFeed(s) && len(s.keys) == 0 && s.shards[len(s.shards)-1].tail() == 0 {
			r.delete(s, viaConnect)
		}
	}
	r.snapshot() // It archives everything.
	r.dropAllSnapshots()
	call[v1.ConfirmSettingsResponse](r, &v1.ConfirmSettingsRequest{}) // It waits for the journal.
	o := restoration{into: r.oneIn(4), stopped: true}                 // Without a snapshot, only that proves at once that the positions are safe.
	if r.oneIn(3) {
		r.restore(o)
	}
	r.restore(o)
	r.checkAll()
}
