package model

import (
	"slices"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// pushPatience bounds the wait for a push. The slow calls of one key add up.
const pushPatience = 3 * unattended

// checkPush waits for the jobs before it makes any call, because that would wake their shards.
func (r *run) checkPush(s *stream) {
	started := r.receiver().started[s.fate]
	if isFeed(s) {
		r.checkFeedPush(s)
	} else {
		r.checkStreamPush(s)
	}
	if d := call[v1.DescribePushResponse](r, &v1.DescribePushRequest{Stream: s.name, Group: pushGroup}); d.GetPausedByRestore() == started {
		fail("the push of %s is {%v}, want paused by a restore: %t", s.name, d, !started)
	}
}

// isPushing reports whether a push must finish its jobs now.
func (r *run) isPushing(s *stream) bool { return r.receiver().started[s.fate] && r.fault == nil }

func (r *run) checkStreamPush(s *stream) {
	within(pushPatience, func() {
		done := r.checkCalls(s)
		for number, sh := range s.shards {
			for _, value := range sh.live() {
				if r.isPushing(s) && value != "" && !done[value] && r.needsCall(s, number, value) {
					notYet("the push of %s does not finish %s", s.name, value)
				}
			}
		}
	})
}

// needsCall reports whether the filter of a push selects a value of a shard, and whether it is due during the history.
func (r *run) needsCall(s *stream, number int, value string) bool {
	w := r.writeOf(value)
	return s.push.filter.selects(w.kind, uint64(number)) && w.delay < longDelay
}

// isCurrent reports whether a call is known to come from a stream of the model, and not from an earlier state of it.
func (r *run) isCurrent(s *stream, c pushCall) bool {
	return c.stream == s.name && serialOf(c.Value) >= s.push.since && c.to == r.receiver() && r.eraAt(c.at) == len(r.rewinds)
}

// checkCalls returns the values that a push has finished in any cluster, also before an undelete.
func (r *run) checkCalls(s *stream) (done map[string]bool) {
	done = map[string]bool{}
	ids, busy := map[string]string{}, busyKeys{}
	for _, c := range r.receiver().all() {
		if c.path != s.push.path {
			continue
		}
		if c.stream == s.name && serialOf(c.Value) > s.since { // Others may be from an earlier incarnation.
			if id, ok := ids[c.Value]; ok && id != c.id {
				fail("%s of %s is pushed with the ids %s and %s", c.Value, s.name, id, c.id)
			}
			ids[c.Value] = c.id
		}
		if r.isCurrent(s, c) {
			r.checkCall(s, c)
			r.checkRecordOfCall(s, c, done)
			if s.push.ordered && c.Key != "" {
				busy.begin(c, s.shards[c.shard].start)
			}
		}
		done[c.Value] = done[c.Value] || c.finishes()
	}
	return done
}

// checkCall checks what holds for the calls of both streams and feeds.
func (r *run) checkCall(s *stream, c pushCall) {
	w, keys := r.writeOf(c.Value), s.push.keys
	if serialOf(c.Value) > s.push.rotated {
		keys = keys[len(keys)-1:]
	}
	switch early := w.sent.Add(w.delay).Sub(c.at); {
	case !c.to.started[s.fate]:
		fail("a push that was not resumed makes the call %v", c)
	case !slices.ContainsFunc(keys, c.signedBy):
		fail("the call %v is not signed by one of %q", c, keys)
	case c.token != s.push.token:
		fail("the call %v has the token %q, want %q", c, c.token, s.push.token)
	case early >= time.Microsecond:
		fail("the call %v comes %v early", c, early)
	}
}

// checkRecordOfCall checks a call of a stream that is no feed, given the values that were finished before it.
func (r *run) checkRecordOfCall(s *stream, c pushCall, done map[string]bool) {
	switch {
	case c.shard >= uint64(len(s.shards)) || !r.mayHave(s.shards[c.shard], c.record, false):
		fail("the call %v has no committed record", c)
	case !s.push.filter.selects(r.writeOf(c.Value).kind, c.shard):
		fail("the filter %q does not select the call %v", s.push.filter, c)
	case !s.push.ordered || c.Key == "":
		return
	}
	sh := s.shards[c.shard]
	for _, value := range sh.records[min(sh.start, c.Offset):c.Offset] {
		if earlier := r.writeOf(value); string(earlier.key) == c.Key && earlier.delay == 0 && !done[value] && r.needsCall(s, int(c.shard), value) {
			fail("the ordered push makes the call %v before it has finished %s", c, value)
		}
	}
}

type keyInShard struct {
	shard uint64
	key   string
}

// busyKeys has the last call for each key of an ordered push.
type busyKeys map[keyInShard]pushCall

// begin checks that the receiver has ended the previous call of a key. A trim frees the keys of the jobs below start.
func (b busyKeys) begin(c pushCall, start uint64) {
	key := keyInShard{c.shard, c.Key}
	previous := b[key]
	b[key] = c
	if c.stalled || previous.stalled || previous.Offset < start {
		return
	}
	if c.at.Before(previous.until) {
		fail("the ordered push makes the call %v during the call %v", c, previous)
	}
}

// checkReceivers checks what holds for all calls, including those of deleted streams and of other clusters.
func (r *run) checkReceivers() {
	if !r.pushes {
		return
	}
	type copyInFeed struct {
		feed string
		original
	}
	first, ids := map[string]pushCall{}, map[copyInFeed]string{}
	for _, c := range r.receiver().all() {
		if !c.invited {
			fail("a push that was not resumed makes the call %v", c)
		}
		if earlier, ok := first[c.id]; !ok {
			first[c.id] = c
		} else if !sameRecord(earlier, c) {
			fail("the calls %v and %v have one id for different records", earlier, c)
		}
		if c.copied == nil {
			continue
		}
		r.checkSkipped(c)
		key := copyInFeed{c.stream, c.copied.original()}
		if id, ok := ids[key]; ok && id != c.id {
			fail("the calls %v and %v have different ids for one record", first[id], c)
		}
		ids[key] = c.id
	}
}

// sameRecord allows for a feed that was replaced by one that omits values.
func sameRecord(a, b pushCall) bool {
	if a.copied == nil || b.copied == nil {
		return a.copied == b.copied && a.Value == b.Value
	}
	return a.copied.position() == b.copied.position() && (a.copied.has(b.Value) || b.copied.has(a.Value))
}
