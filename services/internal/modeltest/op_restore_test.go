package modeltest

import (
	"context"
	"slices"
	"strings"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// restore destroys the cluster, and continues with one that is restored from the bucket.
func (r *run) restore(o restoration) {
	r.heal()
	r.awaitDeletes()
	r.target.destroy()
	if !r.bucketHasSnapshot() { // Only snapshots have the quotas and the settings of namespaces.
		clear(r.quotas)
		clear(r.namespaces)
		for _, s := range r.streams {
			r.namespaces[s.namespace()] = namespace{}
		}
	}
	o.brokers, o.acceptLoss = 3, r.oneIn(4)
	flags := o.flags()
	if o.into {
		flags = append(flags, "--into=ANOTHER")
		clear(r.snapshots)
	}
	r.say("lose the cluster, and run %s", strings.Join(append([]string{"varve restore"}, flags...), " "))
	if r.oneIn(3) {
		dry := o
		dry.dryRun = true
		r.target.restore(dry)
	}
	r.target, r.restored, r.inherited = r.target.restore(o), !o.into, false
	r.rewound = !o.into && (r.rewound || o.snapshot != "")
	clear(r.deletedAt)
	for _, streams := range r.deleted {
		for _, s := range streams {
			s.fate.restored = s.fate.purged
		}
	}
	r.checkHealth()
}

// bucketHasSnapshot also sees scheduled snapshots, which the model does not know.
func (r *run) bucketHasSnapshot() bool {
	for object, err := range r.target.bucket().List(context.Background(), "snapshots/") {
		must(err)
		if strings.HasSuffix(object.Key, "/snapshot.json") {
			return true
		}
	}
	return false
}

// awaitDeletes waits until the deletes of streams and snapshots have reached the bucket.
func (r *run) awaitDeletes() {
	within(r.timers.background, func() {
		for _, s := range r.listSnapshots() {
			if s.GetState() == "leaving" {
				fail("snapshot %s is still being deleted", s.GetId())
			}
		}
		r.checkTombstonesWritten()
	})
}

// spreadSettings makes every broker read the changed settings, so that no later upload has the old ones.
func (r *run) spreadSettings() {
	r.heal()
	for _, s := range r.list("") {
		if s.fate.reconfigured && r.avoids(restoreOldSettings) {
			r.spread(s)
		}
	}
}

// restoreLatest makes changes after the last snapshot. The restore must have those that were archived.
func (r *run) restoreLatest() {
	r.spreadSettings()
	r.snapshot()
	if r.oneIn(2) {
		oneOf(r, r.deleteStream, r.purgeName)()
	}
	if !r.avoids(restoreOldSettings) {
		r.updateStream()
	}
	if name := r.freeName(); name != "" && namespaceOf(name) == "default" && !r.full("default") && len(r.list("default/")) > 0 {
		s := newStream(name, 2)
		r.say("create %v", s)
		call[v1.CreateStreamResponse](r, r.creation(s))
		r.add(s)
		r.write(s, 1, viaConnect, true)
	}
	s := r.pick(isOpen)
	var unarchived *write
	if s != nil {
		number, sh := r.pickShard(s)
		r.write(s, number, r.via(s.name, viaHTTP), true)
		unarchived = r.newWrite(number, viaConnect, 2)
		unarchived.token = sh.fence
		r.say("append to %s: %v, which the restore may lose", s.name, unarchived)
		r.send(s, unarchived)
	}
	o := restoration{into: r.oneIn(3)}
	r.restore(o)
	if s != nil && r.ends(s, unarchived.shard).GetTail() > s.shards[unarchived.shard].tail() {
		s.append(unarchived.shard, unarchived.values...)
	}
	if r.oneIn(3) && !o.into {
		r.restore(o)
	}
	if !r.oneIn(3) { // Otherwise the next steps meet hibernating shards.
		r.checkAll()
	}
}

func (r *run) restoreSnapshot() {
	id := r.choose(sortedKeys(r.snapshots))
	if id == "" {
		return
	}
	o := restoration{snapshot: id, into: r.oneIn(4)}
	if !o.into && r.avoids(leftOutStreams) {
		r.deleteWhatIsNewerThan(id)
	}
	held := r.snapshots[id]
	if r.oneIn(3) && !o.into {
		r.restore(o)
	}
	r.restore(o)
	r.returnTo(held)
	if !r.oneIn(3) {
		r.checkAll()
	}
}

// deleteWhatIsNewerThan deletes the streams that a snapshot lacks, including those of dead letters.
func (r *run) deleteWhatIsNewerThan(id string) {
	for _, s := range r.list("") {
		old := r.snapshots[id].streams[s.name]
		if old == nil || old.fate != s.fate {
			r.delete(s, viaConnect)
			continue
		}
		for _, name := range sortedKeys(s.queues) {
			if q := old.queues[name]; s.queues[name].hadLetters && (q == nil || q.fate.deleted || !q.hadLetters) {
				r.dropQueue(s, name)
			}
		}
	}
}

// restorePart restores one stream or namespace, and then everything.
func (r *run) restorePart() {
	chosen := r.pick(anyStream)
	if chosen == nil {
		return
	}
	r.spreadSettings()
	r.snapshot()
	whole, include := r.model, oneOf(r, chosen.name, chosen.namespace())
	r.restore(restoration{include: include})
	r.model = whole.only(func(s *stream) bool { return s.name == include || s.namespace() == include })
	r.checkAll()
	if name := r.freeName(); whole.streams[name] != nil && !r.avoids(leftOutStreams) {
		s := newStream(name, 1)
		r.say("create %v", s)
		if _, reason := try[v1.CreateStreamResponse](r, r.creation(s), v1.Reason_REASON_ALREADY_EXISTS); reason == accepted {
			r.write(s, 0, viaConnect, true)
		}
	}
	r.restore(restoration{})
	r.model = whole
	r.checkAll()
}

// restoreWithoutSnapshot restores from a bucket that has all records, but no copy of the catalog.
func (r *run) restoreWithoutSnapshot() {
	if r.avoids(restoreOldSettings) && slices.ContainsFunc(r.list(""), func(s *stream) bool { return s.fate.hadRetention }) {
		return
	}
	if r.rewound && r.avoids(discardedStateReturns) {
		return
	}
	r.heal()
	for _, s := range r.list("") { // Only an upload puts a stream and its number of shards into the bucket.
		if isOpen(s) {
			r.write(s, uint32(len(s.shards)-1), viaConnect, true)
		} else if len(s.keys) == 0 && s.shards[len(s.shards)-1].tail() == 0 {
			r.delete(s, viaConnect)
		}
	}
	r.snapshot() // It archives everything.
	r.dropAllSnapshots()
	o := restoration{into: r.oneIn(4)}
	if r.oneIn(3) {
		r.restore(o)
	}
	r.restore(o)
	for _, s := range r.list("") {
		if r.avoids(restoreOldSettings) {
			r.setStream(s, s.settings)
		}
	}
	r.checkAll()
}
