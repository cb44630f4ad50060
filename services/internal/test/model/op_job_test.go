package model

import (
	"slices"
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file has the operations and the checks for delayed jobs, and for ordered and paused queues.

// longDelay outlasts every history, and is within every retention.
const longDelay = forever / 10

// appendJobs appends records that have a key, a delay or both.
func (r *run) appendJobs() {
	s := r.pick(hasQueue)
	if s == nil {
		return
	}
	number, _ := r.pickShard(s)
	w := r.newWrite(number, r.via(s.name, viaKafka, viaHTTP), oneOf(r, 1, 2, 4))
	w.key, w.delay = oneOf(r, nil, []byte("x"), []byte("x"), []byte("y")), oneOf(r, 0, 0, time.Second, 3*time.Second, longDelay)
	w.sent = time.Now()
	r.apply(s, w)
}

// switchQueue changes whether a queue is ordered and whether it is paused.
func (r *run) switchQueue() {
	s, name, q := r.pickQueue()
	if s == nil {
		return
	}
	q.ordered, q.paused = !r.oneIn(4), r.oneIn(4)
	r.say("set queue %s of %s to ordered: %t, paused: %t", name, s.name, q.ordered, q.paused)
	call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{
		Stream: s.name, Group: name, Settings: &v1.QueueSettings{Ordered: &q.ordered, Paused: &q.paused},
	})
}

// endLeases takes all jobs from their workers, at the cost of no attempt.
func (r *run) endLeases(s *stream, name string, ordered bool) {
	for _, to := range []bool{!ordered, ordered} {
		call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: name, Settings: &v1.QueueSettings{Ordered: &to}})
	}
}

// writeOf returns the append of a job's record. It is the zero value if that had no key and no delay.
func (r *run) writeOf(value string) *write {
	if w := r.writes[value]; w != nil {
		return w
	}
	return new(write)
}

// delivers reports whether a queue will soon have a job for a worker.
func (r *run) delivers(q *queue) bool {
	return !q.paused && slices.ContainsFunc(q.certain(), func(j job) bool { return r.writeOf(j.value).delay < longDelay })
}

// checkDelivery checks a job that has left the queue, while the worker holds some others.
func (r *run) checkDelivery(s *stream, q *queue, j job, held []job) {
	w := r.writeOf(j.value)
	if early := time.Until(w.sent.Add(w.delay)); early >= time.Microsecond || q.paused {
		fail("the queue delivers %s, which is due in %v; paused: %t", j.value, early, q.paused)
	}
	if !q.ordered || w.key == nil || j.redriven {
		return
	}
	sameKey := func(o job) bool {
		return !o.redriven && r.writeOf(o.value).shard == w.shard && slices.Equal(r.writeOf(o.value).key, w.key)
	}
	records := s.shards[w.shard].records
	overtaken := func(o job) bool {
		return sameKey(o) && r.writeOf(o.value).delay == 0 && slices.Index(records, o.value) < slices.Index(records, j.value)
	}
	if slices.ContainsFunc(held, sameKey) || slices.ContainsFunc(q.certain(), overtaken) {
		fail("the ordered queue delivers %s while it has %+v, and the worker holds %+v", j.value, q.jobs, held)
	}
}
