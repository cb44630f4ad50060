package model

import (
	"cmp"
	"fmt"
	"time"

	"github.com/varve-io/varve/loadtest/check"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file has the requests that are out of order, out of range or out of date.

// produceInSequence lets a producer repeat a batch, skip a sequence, and be replaced by a later epoch.
func (r *run) produceInSequence() {
	s := r.pick(isUnfenced)
	if s == nil {
		return
	}
	number, _ := r.pickShard(s)
	via, producer := r.via(s.name, viaKafka, viaHTTP), r.serial.Add(1)
	next := map[int16]int32{}
	produce := func(epoch int16, skip int32, illegal bool) *write {
		w := r.newWrite(number, via, oneOf(r, 1, 3))
		w.producer, w.epoch, w.sequence, w.illegal = producer, epoch, next[epoch]+skip, illegal
		if r.oneIn(2) {
			w.streamSeq = fmt.Sprintf("%09d", r.serial.Load())
		}
		r.apply(s, w)
		if !illegal {
			next[epoch] += int32(len(w.values))
		}
		return w
	}
	earlier := []*write{produce(0, 0, false), produce(0, 0, false), produce(0, 0, false)}
	r.disturb(s)
	r.repeat(s, oneOf(r, earlier...))
	produce(0, 1, true)
	produce(0, 0, false)
	produce(1, 1, true)
	earlier = append(earlier, produce(1, 0, false))
	r.disturb(s)
	produce(0, 0, true)
	produce(0, next[1]-next[0], true)
	for _, w := range earlier {
		if via == viaHTTP && w.streamSeq != "" {
			late := r.newWrite(number, via, 1)
			late.streamSeq, late.illegal = w.streamSeq, true
			r.apply(s, late)
		}
	}
	r.repeat(s, produce(1, 0, false))
	r.checkEnds(s, number)
}

// repeat sends an acknowledged write again. It must get its first answer.
func (r *run) repeat(s *stream, w *write) {
	again := *w
	if !r.send(s, &again) || again.offset != w.offset && again.offset != check.Anywhere {
		fail("the repeated append of %v to %s is refused or gets offset %d, want %d", w, s.name, again.offset, w.offset)
	}
}

// stopWriters fences or closes a shard while several clients append to it. No append may be stored behind that.
func (r *run) stopWriters() {
	s := r.pick(isUnfenced)
	if s == nil {
		return
	}
	r.heal()
	number, sh := r.pickShard(s)
	closes := r.oneIn(4)
	r.say("stop the writers of shard %d of %s, by a close: %t", number, s.name, closes)
	call[v1.FenceResponse](r, &v1.FenceRequest{Stream: s.name, Shard: number, Token: "one"})
	r.target.delay(2*time.Millisecond, 5*time.Millisecond)
	defer r.target.delay(0, 0)
	b := new(burst)
	defer b.running.Wait()
	for range 3 {
		c := b.newClient(r)
		c.start(&b.running, func() {
			for range 6 {
				w := c.newWrite(number, viaConnect, 1)
				w.token = "one"
				if c.send(s, w) {
					c.appends = append(c.appends, &appended{write: w})
				}
			}
		})
	}
	r.pauseUpTo(40 * time.Millisecond)
	var end uint64
	if closes {
		call[v1.CloseStreamResponse](r, &v1.CloseStreamRequest{Stream: s.name})
		sh.fence, s.closed, end = "one", true, r.ends(s, number).GetTail()
	} else {
		sh.fence, end = "two", call[v1.FenceResponse](r, &v1.FenceRequest{Stream: s.name, Shard: number, Token: "two"}).GetTail()
	}
	b.running.Wait()
	values := make([]string, end)
	for _, c := range b.clients {
		if c.failure != nil {
			panic(c.failure)
		}
		for _, a := range c.appends {
			if a.offset >= end {
				fail("%v is stored at offset %d, but the writers were stopped at %d", a.write, a.offset, end)
			}
			values[a.offset] = a.values[0]
		}
	}
	s.append(number, values[sh.tail():]...)
	r.checkRecords(s, number)
}

// exceedBounds names offsets just outside a shard, and sends a record that is just too large.
func (r *run) exceedBounds() {
	const outside, invalid = v1.Reason_REASON_OFFSET_OUT_OF_RANGE, v1.Reason_REASON_INVALID_ARGUMENT
	s := r.pick(isLog)
	if s == nil {
		return
	}
	number, sh := r.pickShard(s)
	r.say("exceed the bounds of shard %d of %s", number, s.name)
	beyond := sh.tail() + 1
	expect[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Shard: number, Before: beyond}, outside)
	expect[v1.CommitPositionsResponse](r, &v1.CommitPositionsRequest{
		Stream: s.name, Group: "ahead", Commits: []*v1.PositionCommit{{Shard: number, Position: &v1.PositionCommit_Offset{Offset: beyond}}},
	}, outside)
	if sh.start > 0 && !r.realTime {
		beyond = sh.start - 1
	}
	expect[v1.ReadResponse](r, &v1.ReadRequest{Stream: s.name, Incarnation: &s.incarnation, Shard: number, Start: &v1.ReadRequest_Offset{Offset: beyond}}, outside)
	if limit := cmp.Or(s.settings.maxRecordBytes, r.namespaces[s.namespace()].defaults.maxRecordBytes); limit > 0 && !r.realTime && r.fault == nil {
		time.Sleep(settingsDelay)
		expect[v1.AppendResponse](r, &v1.AppendRequest{Stream: s.name, Shard: &number, Records: []*v1.Record{{}, {Value: make([]byte, limit+1)}}}, invalid)
	}
}

// useFormerIncarnation sends requests for a deleted stream. They must not reach the one that has its name now.
func (r *run) useFormerIncarnation() {
	const deleted = v1.Reason_REASON_STREAM_DELETED
	s := r.pick(func(s *stream) bool { return isLog(s) && len(r.deleted[s.name]) > 0 })
	if s == nil || r.deleted[s.name][0].incarnation > s.incarnation {
		return
	}
	former := &r.deleted[s.name][0].incarnation
	r.say("use incarnation %d of %s", *former, s.name)
	time.Sleep(time.Until(r.deletedAt[s.name].Add(staleReads)))
	expect[v1.AppendResponse](r, &v1.AppendRequest{Stream: s.name, Incarnation: former, Records: []*v1.Record{{}}}, deleted)
	expect[v1.ReadResponse](r, &v1.ReadRequest{Stream: s.name, Incarnation: former}, deleted)
	expect[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Incarnation: former}, deleted)
	try[v1.DeleteStreamResponse](r, &v1.DeleteStreamRequest{Stream: s.name, Incarnation: former}, deleted)
	r.checkSettings(s)
}
