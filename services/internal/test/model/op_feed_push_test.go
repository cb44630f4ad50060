package model

import (
	"slices"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// useFeedPush gives a feed a push if it has none, and then works with that.
func (r *run) useFeedPush() {
	if !r.pushes {
		return
	}
	f := r.obtainFeed()
	if f == nil {
		return
	}
	if !hasPush(f) {
		r.addPush(f, !r.oneIn(3))
	}
	if !r.receiver().started[f.fate] && !r.oneIn(4) {
		r.resumePush(f)
	}
	oneOf(r, r.writeForPush, r.writeForPush, r.purgeSource, r.purgeSource, r.undeleteSource, r.cancelCopy, r.rotateSecret, r.deletePush)(f)
	r.touched = f
}

// purgeSource purges a source of which a feed has delayed jobs and perhaps a dead letter.
func (r *run) purgeSource(f *stream) {
	const delay = 10 * time.Second
	s := r.sourceOf(f)
	if s == nil {
		return
	}
	number, _ := r.pickShard(s)
	value := r.writeJobs(s, number, 1, poison, 0).values[0]
	if r.isPushing(f) && !f.feed.GetOmitValues() && r.needsCall(f, int(number), value) {
		within(pushPatience, func() {
			if letters := r.checkFeedLetters(f); !slices.Contains(letters, value) {
				notYet("the push of %s has the dead letters %v, want %s among them", f.name, letters, value)
			}
		})
	}
	r.writeJobs(s, number, 2, oneOf(r, "", "a"), delay)
	r.checkFeed(f)
	if r.oneIn(3) {
		r.delete(s, viaConnect)
	}
	r.purge(s.name)
	if r.fault == nil {
		r.checkFeedLetters(f)
	}
	oneOf(r, r.createStream, r.createStream, r.hurtBroker, r.restartAll)()
	r.say("wait until the jobs of %s would be due", s.name)
	time.Sleep(delay)
}

// undeleteSource brings back records that a feed has copied. Only those that are appended afterwards are jobs again.
func (r *run) undeleteSource(f *stream) {
	s := r.sourceOf(f)
	if s == nil {
		return
	}
	r.writeJobs(s, 0, 2, oneOf(r, "", "a"), 0)
	id := r.uncheckedSnapshot(false)
	r.undeleteFrom(id, r.snapshots[id].streams[s.name])
	r.writeForPush(f)
}

// cancelCopy cancels a delayed job of a feed by the position of its original.
func (r *run) cancelCopy(f *stream) {
	s := r.sourceOf(f)
	if s == nil {
		return
	}
	r.heal()
	r.checkFeed(f) // A feed that is behind may not copy the job before it is due.
	number, sh := r.pickShard(s)
	at := sourceOffset{origin{s.name, s.incarnation, uint64(number)}, sh.tail()}
	if _, used := r.cancelled[at]; used { // A restore has discarded that record.
		return
	}
	w := r.writeJobs(s, number, 2, oneOf(r, "", "a"), 20*time.Second)
	r.say("cancel %s in the push of %s", w.values[0], f.name)
	got := call[v1.CancelJobResponse](r, &v1.CancelJobRequest{
		Stream: f.name, Group: pushGroup, Source: s.name, Incarnation: &s.incarnation, Shard: number, Offset: at.offset,
	}).GetJob()
	if got.GetState() != v1.JobState_JOB_STATE_CANCELLED {
		fail("the delayed job %s is {%v} after its cancellation", w.values[0], got)
	}
	r.cancelled[at] = cancellation{f.push.path, len(r.rewinds)}
}
