package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/varve-io/varve/sdk/batch"
)

// This file checks the push of a feed. The jobs are the copies, which checkFeed compares with the model.

// leasedAhead is the longest time from the lease of a job to its call.
const leasedAhead = 2 * time.Second

// original identifies the record of which a feed has copies.
type original struct {
	sourceOffset
	content string
}

// original relies on the server's token only for a copy without a unique value.
func (c feedCopy) original() original {
	if serialOf(c.Value) == 0 {
		return original{c.position(), c.written}
	}
	return original{c.position(), c.Value}
}

// cancellation is that of a job in a feed. A later era may have lost it.
type cancellation struct {
	path string // Of the push.
	era  int
}

func (r *run) checkFeedPush(f *stream) {
	if r.isPushing(f) {
		within(pushPatience, func() { r.checkSourcesPushed(f) })
	}
	var copies []feedCopy
	for _, ofShard := range r.readCopies(f) {
		copies = append(copies, ofShard...)
	}
	slices.SortFunc(copies, func(a, b feedCopy) int { return cmp.Compare(a.inFeed, b.inFeed) })
	within(pushPatience, func() {
		done := r.checkFeedCalls(f, copies)
		for _, c := range copies {
			if r.isPushing(f) && r.isJob(f, c) && !done[c.original()] {
				notYet("the push of %s does not finish the copy %+v", f.name, c)
			}
		}
	})
	if r.fault == nil {
		r.checkFeedLetters(f)
	}
}

// checkSourcesPushed sends no request, so the brokers must find the records and the jobs themselves.
func (r *run) checkSourcesPushed(f *stream) {
	done := map[original]bool{}
	for _, c := range r.receiver().all() {
		if c.path == f.push.path && c.copied != nil && c.finishes() {
			done[original{c.copied.position(), c.Value}] = true
		}
	}
	for _, s := range r.list(f.namespace() + "/") {
		for number, sh := range s.shards {
			for i, value := range sh.live() {
				at := sourceOffset{origin{s.name, s.incarnation, uint64(number)}, sh.start + uint64(i)}
				finished := done[original{at, value}] || done[original{at, ""}] || r.cancelled[at].path == f.push.path
				if !finished && serialOf(value) > s.adopted && f.owes(s, value) && r.needsCall(f, number, value) {
					notYet("the push of %s does not finish %s of %s", f.name, value, s.name)
				}
			}
		}
	}
}

// isJob reports whether the push of a feed must finish a copy during the history.
func (r *run) isJob(f *stream, c feedCopy) bool {
	purged := slices.ContainsFunc(r.purges[c.name], func(p purge) bool { return p.through >= c.incarnation })
	if purged || c.recovered || r.cancelled[c.position()].path == f.push.path {
		return false
	}
	return f.push.filter.selects(c.kind, c.shard) && time.Until(c.due) < longDelay/2
}

// checkFeedCalls returns the records that the push of a feed has finished in any cluster. The copies are in order.
func (r *run) checkFeedCalls(f *stream, copies []feedCopy) (done map[original]bool) {
	done = map[original]bool{}
	waiting, starts, busy := map[string][]feedCopy{}, map[uint64]uint64{}, busyKeys{}
	for _, c := range slices.Backward(copies) {
		starts[uint64(batch.ShardOf([]byte(c.name), len(f.shards)))] = c.inFeed
	}
	for _, c := range copies {
		if c.due.IsZero() && r.isJob(f, c) {
			waiting[c.name] = append(waiting[c.name], c)
		}
	}
	for _, c := range r.receiver().all() {
		if c.path != f.push.path {
			continue
		}
		r.checkCopyOfCall(f, c)
		if r.isCurrent(f, c) {
			r.checkCall(f, c)
		}
		if r.isCurrent(f, c) && f.push.ordered {
			rest := waiting[c.Key]
			for len(rest) > 0 && done[rest[0].original()] {
				rest = rest[1:]
			}
			waiting[c.Key] = rest
			if len(rest) > 0 && rest[0].inFeed < c.Offset {
				fail("the ordered push makes the call %v before it has finished %+v", c, rest[0])
			}
			if start, ok := starts[c.shard]; ok {
				busy.begin(c, start)
			}
		}
		if c.finishes() {
			done[c.copied.original()] = true
		}
	}
	return done
}

// checkCopyOfCall checks what holds for the calls of a feed in all clusters.
func (r *run) checkCopyOfCall(f *stream, c pushCall) {
	switch {
	case c.copied == nil:
		fail("the call %v of a feed lacks the headers of a copy", c)
	case !f.push.filter.selects(c.copied.kind, c.copied.shard):
		fail("the filter %q does not select the call %v", f.push.filter, c)
	case c.at.Before(c.copied.due):
		fail("the call %v comes before its copy is due", c)
	}
	r.checkSkipped(c)
}

// checkSkipped fails for the call of a copy that must be skipped, whatever the settings of its push are.
func (r *run) checkSkipped(c pushCall) {
	if c.copied.recovered {
		fail("the call %v has a record that an undelete has brought back", c)
	}
	if r.cancelled[c.copied.position()] == (cancellation{c.path, r.eraAt(c.at)}) {
		fail("the call %v is for a cancelled job", c)
	}
	if at, purged := r.purgedAt(c.copied.origin); purged && !c.stalled && c.at.Sub(at) > leasedAhead {
		fail("the call %v comes %v after the purge of its source", c, c.at.Sub(at))
	}
}

// purgedAt returns when the first purge of a source succeeded.
func (r *run) purgedAt(source origin) (_ time.Time, purged bool) {
	for _, p := range r.purges[source.name] {
		if !p.refused && p.through >= source.incarnation {
			return p.returned, true
		}
	}
	return time.Time{}, false
}

// checkFeedLetters returns the values of the dead letters.
func (r *run) checkFeedLetters(f *stream) []string {
	letters := r.deadLetters(f, pushGroup)
	for _, letter := range letters {
		c := r.copyOf(letter.GetRecord())
		if _, purged := r.purgedAt(c.origin); purged {
			fail("the push of %s lists the dead letter {%v} of a purged source", f.name, letter)
		}
		if c.kind != poison {
			fail("the push of %s has the dead letter {%v}, which the receiver has not rejected", f.name, letter)
		}
	}
	return letterValues(letters)
}
