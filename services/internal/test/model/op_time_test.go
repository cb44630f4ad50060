package model

import (
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func (r *run) idle() {
	d := oneOf(r, time.Second, 4*time.Second, 12*time.Second)
	if r.realTime {
		d /= 3
	}
	r.say("wait %v", d.Round(time.Millisecond))
	time.Sleep(d)
}

func (r *run) hibernate() {
	if s := r.pick(anyStream); s != nil {
		r.awaitHibernation(s)
		if isLog(s) && !r.oneIn(3) {
			r.wake(s)
		}
	}
}

// wake reads a shard through every broker, changes it, and reads it again past their caches.
func (r *run) wake(s *stream) {
	number, _ := r.pickShard(s)
	readEverywhere := func() {
		for range r.target.brokers() {
			r.entry++
			r.checkRecords(s, number)
		}
	}
	readEverywhere()
	r.write(s, number, r.via(s.name, viaKafka, viaHTTP), false)
	readEverywhere()
}

func (r *run) awaitHibernation(s *stream) {
	r.heal()
	r.say("wait until %s hibernates", s.name)
	for number := range s.shards {
		if r.keptAwake(s, number) {
			continue
		}
		within(r.background, func() {
			if r.describeShard(s, uint32(number)).GetState() == "served" {
				notYet("shard %d of %s does not hibernate", number, s.name)
			}
		})
	}
}

func (r *run) describeShard(s *stream, number uint32) *v1.DescribeShardResponse {
	return call[v1.DescribeShardResponse](r, &v1.DescribeShardRequest{Stream: s.name, Shard: number})
}

// applyRetention sets a limit that removes records, lets it work, and lifts it again.
func (r *run) applyRetention() {
	s := r.pick(isLog)
	if s == nil {
		return
	}
	r.heal()
	byAge, inherited := r.oneIn(2) && !r.realTime, r.oneIn(3)
	limit := settings{retentionRecords: r.between(1, 5)}
	if byAge {
		limit = settings{retentionAge: time.Minute}
	}
	own, shared, affected := s.settings, r.namespaces[s.namespace()], []*stream{s}
	if inherited {
		affected = slices.DeleteFunc(r.list(s.namespace()+"/"), func(s *stream) bool {
			return !isLog(s) || byAge && s.settings.retentionAge > 0 || !byAge && s.settings.retentionRecords > 0
		})
		r.setNamespace(s.namespace(), namespace{defaults: limit})
	} else {
		r.setStream(s, limit)
	}
	r.say("wait for the retention")
	if isOpen(s) {
		r.watchYoungRecords(s, limit.retentionAge)
	}
	time.Sleep(4 * time.Second)
	// A limit on records need not remove any, because it removes only whole objects.
	if byAge {
		for _, s := range affected {
			r.awaitRetention(s)
		}
	}
	if inherited && byAge {
		r.expireCopies(s.namespace(), limit.retentionAge)
	}
	if inherited {
		r.setNamespace(s.namespace(), shared)
	} else {
		r.setStream(s, own)
	}
	time.Sleep(settingsDelay)
	for _, s := range affected {
		for number, sh := range s.shards {
			start := r.ends(s, uint32(number)).GetStartOffset()
			if start > sh.start && start+limit.retentionRecords > sh.tail() {
				fail("retention has moved the start of shard %d of %s to %d of %d", number, s.name, start, sh.tail())
			}
			r.checkJobsKept(s, number, start)
			if r.realTime && sh.tail() > limit.retentionRecords { // A broker that stalls may still trim this far.
				start = sh.tail() - limit.retentionRecords
				call[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Shard: uint32(number), Before: start})
			}
			s.trim(uint32(number), start)
		}
	}
}

// watchYoungRecords appends over some seconds, so that objects hold records of different ages. Each record
// must still be there just before it reaches an age.
func (r *run) watchYoungRecords(s *stream, age time.Duration) {
	number, sh := r.pickShard(s)
	var offsets []uint64
	var ends []time.Time
	for range 4 {
		offsets, ends = append(offsets, sh.tail()), append(ends, time.Now().Add(age))
		r.write(s, number, viaConnect, age == 0 || r.oneIn(4))
		time.Sleep(age / 24)
	}
	for i := r.random.IntN(len(ends)); i < len(ends); i++ { // The shard may hibernate until the first look.
		time.Sleep(time.Until(ends[i]) - 400*time.Millisecond)
		if start := r.ends(s, number).GetStartOffset(); start > offsets[i] && time.Until(ends[i]) > 0 {
			fail("retention has removed offset %d of shard %d of %s %v early", offsets[i], number, s.name, time.Until(ends[i]))
		}
	}
}

// awaitEmpty wakes no shard, since retention must work without a client's help.
func (r *run) awaitEmpty(s *stream) {
	within(r.background, func() {
		contents := call[v1.GetStreamStatsResponse](r, &v1.GetStreamStatsRequest{Stream: s.name}).GetStats().GetContents()
		if contents.Records == nil || contents.GetRecords() > 0 {
			notYet("%s still has expired records: %v", s.name, contents)
		}
	})
}

// expireStream creates a stream that soon expires, uses it for a while, and waits until it is gone.
func (r *run) expireStream() {
	const life = 3 * time.Second
	name := r.freeName()
	if name == "" || r.full(namespaceOf(name)) {
		return
	}
	r.heal()
	r.ensureNamespace(namespaceOf(name))
	s, deadline := newStream(name, oneOf(r, 1, 2)), time.Now().Add(life)
	if r.oneIn(2) || r.realTime { // On a busy machine, a fixed time could pass before the stream exists.
		s.ttl = life
	}
	request := r.creation(s)
	if s.ttl == 0 {
		request.ExpireTime = timestamppb.New(deadline)
	}
	r.say("create %v, use it, and wait until it expires", s)
	s.incarnation = call[v1.CreateStreamResponse](r, request).GetStream().GetIncarnation()
	use := oneOf(r, "append", "append", "read", "download")
	r.log[len(r.log)-1] += " (" + use + ")"
	for range 4 {
		began := time.Now()
		if !r.use(s, use) {
			break
		}
		if s.ttl > 0 {
			deadline = began.Add(life)
		}
		r.entry++
		time.Sleep(life * 2 / 3)
	}
	lasts("the stream's life", deadline, time.Now().Add(patience), func() bool { // Checks of the tail are no use of it.
		_, reason := try[v1.CheckTailResponse](r, &v1.CheckTailRequest{Stream: name, Incarnation: &s.incarnation}, streamGone...)
		return reason == accepted
	})
	eventually[v1.GetStreamResponse](r, patience, &v1.GetStreamRequest{Stream: name}, v1.Reason_REASON_STREAM_DELETED)
	r.awaitExpiry(s)
}

func (r *run) awaitExpiry(s *stream) {
	within(r.background, func() {
		for _, listed := range call[v1.ListStreamsResponse](r, &v1.ListStreamsRequest{Namespace: s.namespace()}).GetStreams() {
			if listed.GetName() == s.name {
				notYet("the expired stream %s is still listed", s.name)
			}
		}
	})
	r.remove(s)
}

var streamGone = []v1.Reason{v1.Reason_REASON_NOT_FOUND, v1.Reason_REASON_STREAM_DELETED}

// use does something that renews a TTL, and reports whether the stream still existed.
func (r *run) use(s *stream, how string) bool {
	var reason v1.Reason
	switch {
	case how == "append" || r.realTime: // Only an append waits until the catalog has the renewal.
		records := []*v1.Record{{Value: []byte(r.unique(marker))}}
		_, reason = try[v1.AppendResponse](r, &v1.AppendRequest{Stream: s.name, Incarnation: &s.incarnation, Records: records}, streamGone...)
	case how == "download" && r.deletedAt[s.name].IsZero():
		response, _ := r.web(http.MethodGet, s.name+"?shard=0", nil, "", http.StatusOK, http.StatusNotFound)
		return response.StatusCode == http.StatusOK
	default:
		_, reason = try[v1.ReadResponse](r, &v1.ReadRequest{Stream: s.name, Incarnation: &s.incarnation}, streamGone...)
	}
	return reason == accepted
}
