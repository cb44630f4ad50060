package model

import (
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file has the streams and queues that the model does not hold, because one operation creates and removes them.

// createScratch names a request's stream, and creates it with one shard.
func (r *run) createScratch(purpose string, request *v1.CreateStreamRequest) *stream {
	r.ensureNamespace("scratch")
	s := newStream(r.unique("scratch/s"), 1)
	r.say("create %s, and %s", s.name, purpose)
	request.Stream = s.name
	s.incarnation = call[v1.CreateStreamResponse](r, request).GetStream().GetIncarnation()
	return s
}

func (r *run) dropScratch(s *stream) {
	call[v1.DeleteStreamResponse](r, &v1.DeleteStreamRequest{Stream: s.name, Whole: true})
}

// scratchQueue is the queue of such a stream. The operation is its only worker.
type scratchQueue struct {
	r   *run
	s   *stream
	ids *jobIDs
}

const scratchGroup = "workers"

func (r *run) newScratchQueue(s *stream, settings *v1.QueueSettings) scratchQueue {
	call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: scratchGroup, Settings: settings})
	return scratchQueue{r, s, new(jobIDs)}
}

// add appends a job to the last shard.
func (q scratchQueue) add(delay time.Duration, archive bool) *write {
	w := q.r.newWrite(uint32(len(q.s.shards)-1), viaConnect, 1)
	w.delay, w.sent, w.archive = delay, time.Now(), archive
	q.r.apply(q.s, w)
	return w
}

func (q scratchQueue) receive() []*v1.Delivery {
	deliveries := call[v1.ReceiveResponse](q.r, &v1.ReceiveRequest{Stream: q.s.name, Group: scratchGroup, MaxRecords: 10}).GetDeliveries()
	for _, d := range deliveries {
		q.ids.check(d)
	}
	return deliveries
}

// take waits for the only job that the queue can deliver, and returns its receipt.
func (q scratchQueue) take(value string) string {
	var got []*v1.Delivery
	within(patience, func() {
		got = q.receive()
		if len(got) == 0 {
			notYet("the queue of %s does not deliver %s", q.s.name, value)
		}
	})
	if len(got) > 1 || valueOf(got[0]) != value {
		fail("the queue of %s delivers %v, want only %s", q.s.name, got, value)
	}
	return got[0].GetReceipt()
}

func (q scratchQueue) end(how, receipt string) {
	if q.r.endLease(q.s, scratchGroup, how, receipt, 0) == stale && !q.r.uncertain {
		fail("a live worker has lost its lease in the queue of %s", q.s.name)
	}
}

// addLetter appends a job, and makes it a dead letter.
func (q scratchQueue) addLetter() (value string) {
	value = q.add(0, false).values[0]
	q.r.say("reject %s", value)
	q.end("reject", q.take(value))
	q.r.awaitLetters(q.s, scratchGroup)
	return value
}

func (q scratchQueue) redrive() {
	q.r.say("redrive the dead letters of %s", q.s.name)
	call[v1.RedriveDeadLettersResponse](q.r, &v1.RedriveDeadLettersRequest{Stream: q.s.name, Group: scratchGroup, All: true})
}

// drain acknowledges jobs until the queue has none, and returns their values.
func (q scratchQueue) drain() (values []string) {
	within(patience, func() {
		for _, d := range q.receive() {
			values = append(values, valueOf(d))
			q.end("ack", d.GetReceipt())
		}
		if backlog := q.r.countJobs(q.s, scratchGroup, (*v1.QueueShard).GetBacklog); backlog > 0 {
			notYet("the queue of %s still has %d jobs after it has delivered %v", q.s.name, backlog, values)
		}
	})
	return values
}

func valueOf(d *v1.Delivery) string { return string(d.GetRecord().GetValue()) }
