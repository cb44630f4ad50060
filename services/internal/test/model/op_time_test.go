package model

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func (r *run) idle() {
	d := oneOf(r, time.Second, 4*time.Second, 12*time.Second)
	if r.timers.realTime {
		d /= 3
	}
	r.say("wait %v", d.Round(time.Millisecond))
	time.Sleep(d)
}

func (r *run) hibernate() {
	s := r.pick(anyStream)
	if s == nil {
		return
	}
	r.heal()
	r.say("wait until %s hibernates", s.name)
	for number := range s.shards {
		within(r.timers.background, func() {
			if r.describeShard(s, uint32(number)).GetState() == "served" {
				fail("shard %d of %s does not hibernate", number, s.name)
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
	byAge, inherited := r.oneIn(2) && !r.timers.realTime, r.oneIn(3)
	limit := settings{retentionRecords: 2}
	if byAge {
		limit = settings{retentionAge: time.Minute}
	}
	own, shared, affected := s.settings, r.namespaces[s.namespace()], []*stream{s}
	if inherited {
		affected = slices.DeleteFunc(r.list(s.namespace()+"/"), func(s *stream) bool {
			return s.table || byAge && s.settings.retentionAge > 0 || !byAge && s.settings.retentionRecords > 0
		})
		r.setNamespace(s.namespace(), namespace{defaults: limit})
	} else {
		r.setStream(s, limit)
	}
	r.say("wait for the retention")
	time.Sleep(limit.retentionAge + 4*time.Second)
	// A limit on records need not remove any, because it removes only whole objects.
	if byAge {
		for _, s := range affected {
			r.awaitEmpty(s)
		}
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
			if r.timers.realTime && sh.tail() > limit.retentionRecords { // A broker that stalls may still trim this far.
				start = sh.tail() - limit.retentionRecords
				call[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Shard: uint32(number), Before: start})
			}
			s.trim(uint32(number), start)
		}
	}
}

// awaitEmpty wakes no shard, since retention must work without a client's help.
func (r *run) awaitEmpty(s *stream) {
	within(r.timers.background, func() {
		contents := call[v1.GetStreamStatsResponse](r, &v1.GetStreamStatsRequest{Stream: s.name}).GetStats().GetContents()
		if contents.Records == nil || contents.GetRecords() > 0 {
			fail("%s still has expired records: %v", s.name, contents)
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
	if r.oneIn(2) || r.timers.realTime { // On a busy machine, a fixed time could pass before the stream exists.
		s.ttl = life
	}
	request := r.creation(s)
	if s.ttl == 0 {
		request.ExpireTime = timestamppb.New(deadline)
	}
	r.say("create %v, append to it, and wait until it expires", s)
	s.incarnation = call[v1.CreateStreamResponse](r, request).GetStream().GetIncarnation()
	for range 3 {
		began := time.Now()
		_, reason := try[v1.AppendResponse](r, &v1.AppendRequest{
			Stream: name, Incarnation: &s.incarnation, Records: []*v1.Record{{Value: []byte(r.unique(marker))}},
		}, v1.Reason_REASON_NOT_FOUND, v1.Reason_REASON_STREAM_DELETED)
		if reason != accepted {
			break
		}
		if s.ttl > 0 {
			deadline = began.Add(life)
		}
		time.Sleep(life / 2)
	}
	within(r.timers.background, func() {
		expect[v1.GetStreamResponse](r, &v1.GetStreamRequest{Stream: name}, v1.Reason_REASON_STREAM_DELETED)
	})
	if early := time.Until(deadline); early > 0 {
		fail("%s has expired %v early", name, early)
	}
	within(r.timers.background, func() { r.checkStreamList(s.namespace()) })
	r.remove(s)
}
