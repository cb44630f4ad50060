package model

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// The operations and checks of this file show that retention and expiry wait for queues and pushes.

const (
	heldQueue = "held"
	heldLife  = 20 * time.Second
)

func (r *run) holdJobs() {
	if !r.realTime && r.quickJobs {
		r.holdJobsBeyond(oneOf(r, "TTL", "time of expiry", "retention by age", "retention by records"))
	}
}

// holdJobsBeyond leaves the jobs of a new stream without a worker until a limit has passed. All must still run, and the
// limit must work afterwards.
func (r *run) holdJobsBeyond(limit string) {
	r.heal()
	r.ensureNamespace("scratch")
	s := newStream(r.unique("scratch/held-"), 1)
	r.say("create %s with a queue, and let its %s pass", s.name, limit)
	request := &v1.CreateStreamRequest{Stream: s.name}
	switch limit {
	case "TTL":
		request.Ttl = durationpb.New(heldLife)
	case "time of expiry":
		request.ExpireTime = timestamppb.New(time.Now().Add(heldLife))
	case "retention by age":
		request.Settings = &v1.StreamSettings{RetentionAge: durationpb.New(time.Minute)}
	default:
		request.Settings = &v1.StreamSettings{RetentionRecords: new(uint64(1))}
	}
	s.incarnation = call[v1.CreateStreamResponse](r, request).GetStream().GetIncarnation()
	call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: heldQueue})
	jobs := r.appendHeldJobs(s)
	r.disturb(s)
	if request.GetSettings() == nil {
		r.awaitWitnessExpiry(heldLife)
	} else {
		r.awaitWitnessRetention(request.GetSettings())
	}
	r.awaitHoldNote(s)
	rejected := r.finishHeldJobs(s, jobs)
	if request.GetSettings() == nil {
		r.expireAfterLetter(s, rejected)
		return
	}
	within(r.background, func() {
		for _, sh := range call[v1.GetStreamStatsResponse](r, &v1.GetStreamStatsRequest{Stream: s.name}).GetStats().GetShards() {
			if sh.GetNextOffset() > 1 && sh.GetFirstOffset() == 0 {
				notYet("retention leaves the finished jobs in shard %d of %s", sh.GetShard(), s.name)
			}
		}
	})
	call[v1.DeleteStreamResponse](r, &v1.DeleteStreamRequest{Stream: s.name, Whole: true})
}

// awaitWitnessExpiry waits until a new stream with a TTL has expired. Every stream with that TTL that was last
// used before would be gone too, unless something holds it. The wait neither uses nor wakes those streams.
func (r *run) awaitWitnessExpiry(ttl time.Duration) {
	r.awaitExpiry(r.createScratch("wait until it expires", &v1.CreateStreamRequest{Ttl: durationpb.New(ttl)}))
}

// awaitWitnessRetention is awaitWitnessExpiry for a retention by age, or of one record.
func (r *run) awaitWitnessRetention(limit *v1.StreamSettings) {
	s := r.createScratch("wait until its retention removes a record", &v1.CreateStreamRequest{Settings: limit})
	for range 2 {
		r.write(s, 0, viaConnect, true)
	}
	within(r.background, func() {
		shards := call[v1.GetStreamStatsResponse](r, &v1.GetStreamStatsRequest{Stream: s.name}).GetStats().GetShards()
		if len(shards) == 0 || shards[0].GetFirstOffset() == 0 {
			notYet("retention removes no record of %s, which nothing holds", s.name)
		}
	})
	r.dropScratch(s)
}

// appendHeldJobs may put the jobs into a new shard, which the queue has not reached.
func (r *run) appendHeldJobs(s *stream) (values []string) {
	var shard uint32
	if r.oneIn(2) {
		call[v1.GrowStreamResponse](r, &v1.GrowStreamRequest{Stream: s.name, Shards: 2})
		s.grow(2)
		shard = 1
	}
	for range 4 {
		w := r.newWrite(shard, viaConnect, 1)
		w.archive = true
		r.send(s, w)
		values = append(values, w.values...)
	}
	return values
}

func (r *run) awaitHoldNote(s *stream) {
	within(r.background, func() {
		d := call[v1.DescribeQueueResponse](r, &v1.DescribeQueueRequest{Stream: s.name, Group: heldQueue})
		for _, sh := range d.GetShards() {
			if sh.GetStartOffset() > 0 {
				fail("retention has removed unfinished jobs of %s: {%v}", s.name, d)
			}
		}
		if len(d.GetHolds()) == 0 {
			notYet("the queue of %s does not say that it holds its stream", s.name)
		}
	})
}

// finishHeldJobs rejects the first job, acknowledges the others, and returns the first.
func (r *run) finishHeldJobs(s *stream, jobs []string) (rejected string) {
	left := slices.Clone(jobs)
	within(patience, func() {
		receive := &v1.ReceiveRequest{Stream: s.name, Group: heldQueue, MaxRecords: 10}
		for _, d := range call[v1.ReceiveResponse](r, receive).GetDeliveries() {
			value, how := string(d.GetRecord().GetValue()), "ack"
			if value == jobs[0] {
				how = "reject"
			}
			if r.endLease(s, heldQueue, how, d.GetReceipt(), 0) == accepted || r.uncertain {
				left = slices.DeleteFunc(left, func(v string) bool { return v == value })
			}
		}
		if len(left) > 0 {
			notYet("the queue of %s does not deliver the accepted jobs %v", s.name, left)
		}
	})
	return jobs[0]
}

// expireAfterLetter checks that a dead letter keeps its stream, and so does a push without jobs.
func (r *run) expireAfterLetter(s *stream, rejected string) {
	r.awaitWitnessExpiry(heldLife)
	if letters := letterValues(r.deadLetters(s, heldQueue)); !slices.Equal(letters, []string{rejected}) {
		fail("the dead letters of the expired stream %s are %v, want %s", s.name, letters, rejected)
	}
	if r.pushes {
		url := fmt.Sprint("http://", receiverAddress, r.unique("/idle-"))
		call[v1.ConfigurePushResponse](r, &v1.ConfigurePushRequest{Stream: s.name, Group: heldQueue, Push: &v1.PushSettings{Url: url}})
	}
	try[v1.DiscardDeadLettersResponse](r, &v1.DiscardDeadLettersRequest{Stream: s.name, Group: heldQueue, All: true}, streamGone...)
	if r.pushes {
		r.awaitWitnessExpiry(heldLife)
		optOut := &v1.QueueSettings{ExpireJobs: new(true)}
		call[v1.DescribePushResponse](r, &v1.DescribePushRequest{Stream: s.name, Group: heldQueue})
		try[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: heldQueue, Settings: optOut}, streamGone...)
	}
	r.awaitExpiry(s)
}

// awaitRetention waits until retention by age has removed all records that precede the positions of a stream's queues.
func (r *run) awaitRetention(s *stream) {
	names := sortedKeys(s.queues)
	if hasPush(s) {
		names = append(names, pushGroup)
	}
	if len(names) == 0 {
		r.awaitEmpty(s)
		return
	}
	within(r.background, func() {
		held := make([]bool, len(s.shards))
		for _, name := range names {
			for _, sh := range call[v1.DescribeQueueResponse](r, &v1.DescribeQueueRequest{Stream: s.name, Group: name}).GetShards() {
				held[sh.GetShard()] = held[sh.GetShard()] || sh.GetPosition() == sh.GetStartOffset()
			}
		}
		if number := slices.Index(held, false); number >= 0 {
			notYet("shard %d of %s still has expired records that every queue has finished", number, s.name)
		}
	})
}

// checkJobsKept fails if retention has moved the start of a shard past an unfinished job.
func (r *run) checkJobsKept(s *stream, number int, start uint64) {
	sh := s.shards[number]
	removed := sh.records[sh.start:max(start, sh.start)]
	for name, q := range s.queues {
		for _, j := range q.certain() {
			if !j.redriven && slices.Contains(removed, j.value) {
				fail("retention has removed the job %s, which queue %s of %s has not finished", j.value, name, s.name)
			}
		}
	}
	if !hasPush(s) || !r.isPushing(s) {
		return
	}
	done := r.checkCalls(s)
	for _, value := range removed {
		if value != "" && !done[value] && s.push.filter.selects(r.writeOf(value).kind, uint64(number)) {
			fail("retention has removed the job %s, which the push of %s has not finished", value, s.name)
		}
	}
}

// outlastRetention gives the source of a stalled feed a retention for a while, which must leave the uncopied records.
func (r *run) outlastRetention(s *stream, stalled uint32, copied uint64) {
	own, limit := s.settings, settings{retentionAge: time.Minute}
	r.setStream(s, limit)
	r.awaitWitnessRetention(limit.proto())
	r.setStream(s, own)
	time.Sleep(settingsDelay) // No call shows that the last pass with the former limit has ended.
	for number := range uint32(len(s.shards)) {
		start := r.ends(s, number).GetStartOffset()
		if number == stalled && start > copied {
			fail("retention has moved the start of %s to %d, although its feed has copied only %d records", s.name, start, copied)
		}
		r.checkJobsKept(s, int(number), start)
		s.trim(number, start)
	}
}

// outlastTTL lets the TTL of a stalled feed's source pass. The feed must keep the source.
func (r *run) outlastTTL(s, f *stream) {
	r.awaitWitnessExpiry(s.ttl)
	within(r.background, func() {
		holds := call[v1.GetStreamStatsResponse](r, &v1.GetStreamStatsRequest{Stream: s.name}).GetStats().GetHolds()
		if !strings.Contains(strings.Join(holds, "\n"), f.name) {
			notYet("the expired source %s has the holds %q, want one of %s", s.name, holds, f.name)
		}
	})
}
