package model

import (
	"slices"
	"strings"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func (r *run) createFeed() {
	s := r.pick(anyStream)
	if s == nil || r.realTime {
		return
	}
	f := newStream(s.namespace()+oneOf(r, "/all", "/feed"), oneOf(r, 1, 1, 2))
	f.feed = &v1.Feed{Patterns: oneOf(r, []string{"*"}, []string{"*"}, []string{s.topic(), "b*"}), OmitValues: r.oneIn(5)}
	switch {
	case r.streams[f.name] != nil:
		r.useFeed()
	case r.full(f.namespace()):
		r.say("create the feed %s beyond the quota", f.name)
		expect[v1.CreateFeedResponse](r, &v1.CreateFeedRequest{Stream: f.name, Feed: f.feed}, v1.Reason_REASON_RESOURCE_EXHAUSTED)
	default:
		r.addFeed(f)
		r.writeForFeed(f)
	}
}

func (r *run) addFeed(f *stream) {
	r.say("create the feed %v: {%v}", f, f.feed)
	f.changes = []patternChange{{serial: r.serial.Load(), began: time.Now()}} // Nothing has matched before.
	call[v1.CreateFeedResponse](r, &v1.CreateFeedRequest{Stream: f.name, Shards: uint32(len(f.shards)), Feed: f.feed, RequestId: r.unique("id-")})
	f.since = r.serial.Load()
	r.add(f)
}

func (r *run) useFeed() {
	if f := r.pickAny(isFeed); f != nil {
		oneOf(r, r.writeForFeed, r.writeForFeed, r.writeForFeed, r.trimFeed, r.deleteFeed, r.purgeUnderReaders, r.purgeUnderReaders)(f)
	}
}

// writeForFeed appends to a source, and may begin a fault while the copies are on their way.
func (r *run) writeForFeed(f *stream) {
	s := r.sourceOf(f)
	if s == nil {
		return
	}
	if r.oneIn(3) {
		r.transactIn(s)
	}
	number, _ := r.pickShard(s)
	r.write(s, number, r.via(s.name, viaKafka, viaHTTP), false)
	if r.oneIn(3) {
		oneOf(r, r.hurtBroker, r.hurtBroker, r.restartAll)()
	}
	r.touched = f
}

func (r *run) trimFeed(f *stream) {
	r.heal()
	r.say("check the feed %s, and trim all its copies", f.name)
	r.checkStream(f)
	for number := range uint32(len(f.shards)) {
		call[v1.TrimResponse](r, &v1.TrimRequest{Stream: f.name, Shard: number, Before: r.ends(f, number).GetTail()})
	}
	f.since = r.serial.Load()
}

// deleteFeed may undelete the feed again, which must then copy what was appended meanwhile.
func (r *run) deleteFeed(f *stream) {
	if r.oneIn(2) {
		r.delete(f, r.via(f.name, viaKafka, viaHTTP))
		return
	}
	id := r.uncheckedSnapshot(false)
	r.delete(f, viaConnect)
	r.writeForFeed(f)
	r.undeleteFrom(id, r.snapshots[id].streams[f.name])
}

// changePatterns removes a source from a feed or adds it, and may undo that. The source gets records in each state.
func (r *run) changePatterns() {
	f := r.obtainFeed()
	if f == nil {
		return
	}
	s := r.pick(func(s *stream) bool { return isOpen(s) && s.namespace() == f.namespace() })
	if s == nil {
		return
	}
	number, _ := r.pickShard(s)
	for range r.between(1, 3) {
		r.write(s, number, viaConnect, false)
		patterns := oneOf(r, []string{"*"}, []string{s.topic(), "b*"})
		if f.copies(s.name) {
			patterns = []string{oneOf(r, "c", "D*", "none")}
		} else {
			time.Sleep(oneOf(r, 0, time.Second, 10*time.Second))
		}
		r.setPatterns(f, patterns)
	}
	r.write(s, number, viaConnect, false)
	r.touched = f
}

// obtainFeed picks a feed, and first tries to create one if there is none.
func (r *run) obtainFeed() *stream {
	if r.pickAny(isFeed) == nil {
		r.createFeed()
	}
	return r.pickAny(isFeed)
}

func (r *run) setPatterns(f *stream, patterns []string) {
	r.heal() // A broker that is cut off would go on with the former patterns.
	r.say("set the patterns of %s to %q", f.name, patterns)
	change := patternChange{former: f.feed.GetPatterns(), serial: r.serial.Load(), began: time.Now()}
	request := &v1.SetFeedPatternsRequest{Stream: f.name, Incarnation: &f.incarnation, Patterns: patterns}
	var got *v1.SetFeedPatternsResponse
	within(patience, func() { // A confirmation would give up records that the checks expect.
		got, _ = try[v1.SetFeedPatternsResponse](r, request, v1.Reason_REASON_CONFIRMATION_REQUIRED)
		if got == nil {
			notYet("feed %s is too far behind to lose a pattern", f.name)
		}
	})
	if !slices.Equal(slices.Sorted(slices.Values(got.GetStream().GetFeed().GetPatterns())), slices.Sorted(slices.Values(patterns))) {
		fail("the feed is {%v} after the change, want the patterns %q", got.GetStream(), patterns)
	}
	f.feed = &v1.Feed{Patterns: patterns, OmitValues: f.feed.GetOmitValues()} // Snapshots share the former one.
	f.changes = append(slices.Clip(f.changes), change)
}

// stalledPrefix begins the names of the feeds that refuse copies for a while.
const stalledPrefix = "stalled/feed-"

func (r *run) stallFeed() {
	if !r.realTime && r.quickJobs {
		r.stallFeedDuring(oneOf(r, "restart", "hibernation", "restore", "quota", "trim", "compaction", "delete", "expiry", "retention"))
	}
}

func (r *run) stallFeedDuring(event string) {
	r.stopFeedDuring(event, func(f *stream, stopped bool) {
		r.say("make %s refuse copies: %t", f.name, stopped)
		r.target.(memory).refuseCopies(f, stopped)
	})
}

// stopFeedDuring lets an event meet a source that is behind. Each record must then be copied, or counted as missed.
func (r *run) stopFeedDuring(event string, setStopped func(f *stream, stopped bool)) {
	r.heal()
	r.ensureNamespace(namespaceOf(stalledPrefix))
	s, f := newStream(r.unique("stalled/source-"), 1), newStream(r.unique(stalledPrefix), 1)
	s.table, f.feed = event == "compaction", &v1.Feed{Patterns: []string{s.topic()}}
	if event == "expiry" {
		s.ttl = 30 * time.Second
	}
	r.addFeed(f)
	r.say("create %v", s)
	call[v1.CreateStreamResponse](r, r.creation(s))
	r.addNew(s)
	const writes = 4
	for i := range writes {
		w := r.newWrite(0, viaConnect, 1)
		w.key, w.archive = []byte("k1"), s.table || event == "retention"
		r.apply(s, w)
		if i == 0 {
			r.checkFeed(f)
			setStopped(f, true)
		}
	}
	r.awaitLag(f, func(lag *v1.FeedLag) bool { return lag.GetRecords() >= writes-1 && lag.GetAge().AsDuration() > 0 })
	r.say("let the backlog of %s meet a %s", f.name, event)
	overtaken := r.meetBacklog(event, s, f)
	setStopped(f, false)
	if event == "expiry" {
		r.awaitExpiry(s)
	}
	r.checkFeed(f)
	r.checkMissed(f, writes, overtaken)
	r.purge(f.name) // Snapshots have its fence.
	if !s.fate.deleted {
		r.delete(s, viaConnect)
	}
}

// meetBacklog causes an event, and reports whether that may have removed uncopied records.
func (r *run) meetBacklog(event string, s, f *stream) (overtaken bool) {
	if event == "hibernation" || slices.Contains([]string{"restore", "trim", "delete"}, event) && r.oneIn(3) {
		r.awaitHibernation(s)
	}
	switch sh := s.shards[0]; event {
	case "restart":
		r.restartAll()
	case "restore":
		r.restore(restoration{snapshot: oneOf(r, "", r.uncheckedSnapshot(false))})
	case "quota":
		limit := func(bytes uint64) {
			call[v1.SetQuotaResponse](r, &v1.SetQuotaRequest{Namespace: f.namespace(), Quota: &v1.Quota{StoredBytes: &bytes}})
		}
		limit(1)
		r.awaitLag(f, func(lag *v1.FeedLag) bool { return strings.Contains(lag.GetError(), "quota") })
		limit(0)
		time.Sleep(settingsDelay)
	case "trim":
		s.trim(0, r.between(2, sh.tail()))
		call[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Before: sh.start})
	case "compaction":
		s.keys["k1"], sh.records = sh.last.values[0], nil
		time.Sleep(8 * time.Second)
	case "delete":
		r.delete(s, viaConnect)
	case "expiry":
		r.outlastTTL(s, f)
	case "retention":
		r.outlastRetention(s, 0, 1)
	}
	return event == "trim" || event == "delete"
}
