package model

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/loadtest/check"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// delivery is a lease, and how its worker ended it.
type delivery struct {
	*v1.Delivery
	received span
	at       time.Time

	how     string
	settled span
	outcome check.Outcome // A release or an expiry is never known to be stored.
	due     time.Time     // After a nack.
}

func (d *delivery) value() string { return string(d.GetRecord().GetValue()) }

func (d *delivery) String() string {
	return fmt.Sprintf("{%s, attempt %d, received %d, %s %d, %s}", d.value(), d.GetAttempt(), d.received, d.how, d.settled,
		[]string{"unknown", "refused", "stored"}[d.outcome])
}

func (d *delivery) fails() bool { return d.how == "nack" || d.how == "abandon" }

func (d *delivery) buries(q *queue) bool {
	return d.how == "reject" || d.fails() && d.GetAttempt() == q.maxAttempts
}

// mustPrecede reports whether the lease's end was certainly stored before a call, and mayPrecede whether it can have been.
func (d *delivery) mustPrecede(s span) bool { return d.outcome == check.Acked && d.settled.before(s) }
func (d *delivery) mayPrecede(s span) bool  { return d.outcome != check.Refused && !s.before(d.settled) }

// holds reports whether the worker certainly had its lease at a moment.
func (d *delivery) holds(m moment) bool {
	return d.outcome == check.Acked && d.received.returned < m && m < d.settled.called
}

func (c *client) receive(limit uint32) (all []*delivery) {
	request := &v1.ReceiveRequest{Stream: c.b.logs[0].name, Group: c.b.queue, MaxRecords: limit, Wait: durationpb.New(100 * time.Millisecond)}
	var answer *v1.ReceiveResponse
	during := c.b.timed(func() { answer = call[v1.ReceiveResponse](c.run, request) })
	for _, d := range answer.GetDeliveries() {
		all = append(all, &delivery{Delivery: d, received: during, at: time.Now(), outcome: check.Refused})
		x := recordOf(d.GetRecord())
		c.pages = append(c.pages, page{place{c.b.logs[0], d.GetShard()}, during, x.Offset, x.Offset + 1, []record{x}})
	}
	c.deliveries = append(c.deliveries, all...)
	return all
}

func (c *client) runJobs() {
	for _, d := range c.receive(oneOf[uint32](c.run, 1, 3)) {
		c.pauseUpTo(100 * time.Millisecond)
		delay := oneOf(c.run, 0, 0, time.Second)
		d.how, d.due = oneOf(c.run, "ack", "ack", "ack", "nack", "nack", "nack", "reject", "release", "postpone", "abandon"), time.Now().Add(delay)
		var reason v1.Reason
		d.settled = c.b.timed(func() { reason = c.endLease(c.b.logs[0], c.b.queue, d.how, d.GetReceipt(), delay) })
		if reason == accepted && d.how != "release" && d.how != "abandon" {
			d.outcome = check.Acked
		} else if reason == accepted || c.uncertain {
			d.outcome = check.Unknown
		}
	}
}

// drain acknowledges all jobs that are not delayed for long, and returns their deliveries and the dead letters.
func (c *client) drain(s *stream) (jobs []*delivery, dead []string) {
	var later int
	for _, sh := range s.shards {
		for _, value := range sh.live() {
			if c.writeOf(value).delay == longDelay {
				later++
			}
		}
	}
	if !c.b.calm || c.realTime || c.countJobs(s, c.b.queue, (*v1.QueueShard).GetLeased) > 0 {
		c.endLeases(s, c.b.queue, s.queues[c.b.queue].ordered)
	}
	within(patience, func() {
		for got := c.receive(1000); len(got) > 0; got = c.receive(1000) {
			c.ackAll(got)
			jobs = append(jobs, got...)
		}
		if backlog := c.countJobs(s, c.b.queue, (*v1.QueueShard).GetBacklog); backlog > later {
			if c.realTime { // A call that stalled may have got leases.
				c.endLeases(s, c.b.queue, s.queues[c.b.queue].ordered)
			}
			notYet("the queue delivers nothing, and has a backlog of %d, want %d", backlog, later)
		}
	})
	return jobs, c.awaitLetters(s, c.b.queue)
}

func (c *client) ackAll(all []*delivery) {
	request := &v1.AckRequest{Stream: c.b.logs[0].name, Group: c.b.queue}
	for _, d := range all {
		request.Receipts = append(request.Receipts, d.GetReceipt())
	}
	var answer *v1.AckResponse
	during := c.b.timed(func() { answer, _ = try[v1.AckResponse](c.run, request, v1.Reason_REASON_STALE_RECEIPT) })
	for _, d := range all {
		d.how, d.settled, d.outcome = "ack", during, check.Unknown
		if answer != nil && len(answer.GetRefused()) == 0 {
			d.outcome = check.Acked
		}
	}
}

// fateOf says what the workers' calls have done to a job by the time of another call.
func (o *observations) fateOf(q *queue, value string, by span) (certain, possible jobFate) {
	for _, d := range o.deliveriesOf(value) {
		if d.mustPrecede(by) {
			certain.add(q, d)
		}
		if d.mayPrecede(by) {
			possible.add(q, d)
		}
	}
	return certain, possible
}

type jobFate struct {
	done, dead bool
	failures   uint32
}

func (f *jobFate) add(q *queue, d *delivery) {
	f.done, f.dead = f.done || d.how == "ack", f.dead || d.buries(q)
	if d.fails() {
		f.failures++
	}
}

func (o *observations) deliveriesOf(value string) []*delivery {
	return slices.DeleteFunc(slices.Clone(o.deliveries), func(d *delivery) bool { return string(d.GetRecord().GetValue()) != value })
}

// checkAttempt checks that a job can have been available, with this number of attempts, during a span.
func (o *observations) checkAttempt(q *queue, d *delivery, during span) {
	certain, possible := o.fateOf(q, d.value(), during)
	if failures := d.GetAttempt() - 1; certain.done || certain.dead || failures < certain.failures || failures > min(possible.failures, q.maxAttempts-1) {
		fail("the queue delivers %v from its state at %d; the job's deliveries are %v", d, during, o.deliveriesOf(d.value()))
	}
}

// checkDeliveries checks each delivery against the others. The stream is the model's after the burst.
func (o *observations) checkDeliveries(r *run, b *burst, s *stream) {
	q := s.queues[b.queue]
	for _, d := range o.deliveries {
		o.checkAttempt(q, d, d.received)
		w := r.writeOf(d.value())
		if early := w.sent.Add(w.delay).Sub(d.at); early >= time.Microsecond {
			fail("%v is delivered %v early", d, early)
		}
		sameKey := func(value string) bool {
			return q.ordered && w.key != nil && r.writeOf(value).shard == w.shard && slices.Equal(r.writeOf(value).key, w.key)
		}
		start := o.trimmed(place{b.logs[0], d.GetShard()}, d.received)
		for _, other := range o.deliveries {
			same := other.value() == d.value()
			if same && (other.how == "nack" || other.how == "postpone") && other.mustPrecede(d.received) && other.due.Sub(d.at) >= time.Microsecond {
				fail("%v is delivered %v before the end of the delay of %v", d, other.due.Sub(d.at), other)
			}
			overlaps := other.holds(d.received.returned) && (d.outcome == check.Acked || other.holds(d.received.called))
			if overlaps && (same || sameKey(other.value())) && min(other.GetRecord().GetOffset(), d.GetRecord().GetOffset()) >= start {
				fail("%v is delivered while a worker holds %v", d, other)
			}
		}
		for offset := start; offset < d.GetRecord().GetOffset(); offset++ {
			if earlier := s.shards[d.GetShard()].records[offset]; sameKey(earlier) && r.writeOf(earlier).delay == 0 {
				if _, possible := o.fateOf(q, earlier, d.received); !possible.done && !possible.dead {
					fail("%v overtakes %s, which has the same key and the deliveries %v", d, earlier, o.deliveriesOf(earlier))
				}
			}
		}
	}
}

// adoptQueue checks that a queue's state during a span has lost no job, and puts it into the model.
func (o *observations) adoptQueue(r *run, s *stream, q *queue, during span, jobs []*delivery, dead []string) {
	q.jobs, q.dead = nil, dead
	for _, value := range dead {
		if certain, possible := o.fateOf(q, value, during); certain.done || !possible.dead {
			fail("%s is a dead letter at %d, and has the deliveries %v", value, during, o.deliveriesOf(value))
		}
	}
	for _, sh := range s.shards {
		for _, value := range sh.live() {
			i := slices.IndexFunc(jobs, func(d *delivery) bool { return d.value() == value })
			switch _, possible := o.fateOf(q, value, during); {
			case i >= 0:
				o.checkAttempt(q, jobs[i], during)
				q.jobs = append(q.jobs, job{value: value, failures: jobs[i].GetAttempt() - 1})
			case r.writeOf(value).delay == longDelay:
				q.jobs = append(q.jobs, job{value: value})
			case value != "" && !possible.done && !slices.Contains(dead, value):
				fail("the queue has lost %s at %d; its deliveries are %v", value, during, o.deliveriesOf(value))
			}
		}
	}
}
