package model

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func (r *run) pickQueue() (*stream, string, *queue) {
	s := r.pick(hasQueue)
	if s == nil {
		return nil, "", nil
	}
	name := r.choose(sortedKeys(s.queues))
	return s, name, s.queues[name]
}

func (r *run) configureQueue() {
	s, name := r.pickGroup()
	if s == nil || slices.Contains(s.forgotten, name) {
		return
	}
	attempts := oneOf[uint32](r, 1, 2, 3)
	if q := s.queues[name]; q != nil {
		attempts = q.maxAttempts + 1
		r.startWorkerWith(s, name, attempts)
	}
	r.say("configure queue %s of %s with %d attempts", name, s.name, attempts)
	request := &v1.ConfigureQueueRequest{
		Stream: s.name, Group: name, Settings: &v1.QueueSettings{MaxAttempts: attempts, Lease: durationpb.New(time.Hour), OutageGrace: noGrace},
	}
	if s.queues[name] == nil {
		request.Settings.Ordered = new(r.oneIn(3))
	}
	if s.hasGroup(name) {
		expect[v1.ConfigureQueueResponse](r, request, v1.Reason_REASON_GROUP_IN_USE)
		return
	}
	call[v1.ConfigureQueueResponse](r, request)
	if s.queues[name] == nil {
		s.queues[name] = &queue{ordered: request.Settings.GetOrdered(), ids: new(jobIDs)}
		for _, sh := range s.shards {
			s.queues[name].add(sh.live())
		}
	}
	s.queues[name].maxAttempts = attempts
}

// work receives some jobs, and ends each lease in one of the possible ways.
func (r *run) work() {
	if r.pick(hasQueue) == nil {
		r.configureQueue()
	}
	s, name, q := r.pickQueue()
	if s == nil {
		return
	}
	r.workOn(s, name, q)
	if r.fault == nil && r.oneIn(3) {
		r.disturb(s)
		r.workOn(s, name, q)
	}
}

func (r *run) workOn(s *stream, name string, q *queue) {
	if number, _ := r.pickShard(s); !r.delivers(q) && !r.oneIn(4) {
		r.write(s, number, r.via(s.name, viaKafka, viaHTTP), false)
	}
	r.say("work on queue %s of %s", name, s.name)
	request := &v1.ReceiveRequest{Stream: s.name, Group: name, MaxRecords: oneOf[uint32](r, 1, 3, 10)}
	var deliveries []*v1.Delivery
	var leased []job
	lost, began := false, time.Now()
	receive := func() {
		got := call[v1.ReceiveResponse](r, request).GetDeliveries()
		deliveries = append(deliveries, got...)
		// A broker that stalls or fails may lease jobs for a call that another broker has stopped waiting for.
		lost = lost || r.uncertain || (r.fault != nil || r.realTime && time.Since(began) > 5*time.Second) &&
			r.countJobs(s, name, (*v1.QueueShard).GetLeased) > len(deliveries)
		for _, d := range got {
			j := q.lease(d)
			r.checkDelivery(s, q, j, leased)
			leased = append(leased, j)
			if d.GetAlone() && len(got) > 1 {
				fail("%s may be crashing its workers, but comes with %d other jobs", j.value, len(got)-1)
			}
		}
	}
	within(patience, func() {
		if receive(); len(deliveries) == 0 && r.delivers(q) && !lost {
			notYet("the queue delivers nothing, want one of %+v", q.jobs)
		}
	})
	if len(leased) > 0 && r.fault == nil && !r.realTime && r.oneIn(4) { // The leases and their keys must outlast this.
		oneOf(r, r.restartEach, r.restartEach, r.restartAll, r.drainBroker)()
		r.say("go on with the jobs of queue %s", name)
	}
	if r.oneIn(2) {
		receive()
	}
	crash := r.oneIn(6)
	for i, d := range deliveries {
		r.settle(s, name, leased[i], d.GetReceipt(), crash)
	}
	if lost {
		r.say("end the leases that a call without an answer may have got")
		r.endLeases(s, name, q.ordered)
	}
}

// awaitLetters waits until no job is on its way to the dead letters, and returns their values.
func (r *run) awaitLetters(s *stream, name string) []string {
	within(patience, func() {
		if dying := r.countJobs(s, name, (*v1.QueueShard).GetDying); dying > 0 {
			notYet("%d jobs of queue %s of %s wait for their dead letters", dying, name, s.name)
		}
	})
	return letterValues(r.deadLetters(s, name))
}

// countJobs adds up a figure of all shards of a queue.
func (r *run) countJobs(s *stream, name string, figure func(*v1.QueueShard) uint64) (count int) {
	described := call[v1.DescribeQueueResponse](r, &v1.DescribeQueueRequest{Stream: s.name, Group: name})
	for _, sh := range append(described.GetShards(), described.GetRedriven()) {
		count += int(figure(sh))
	}
	return count
}

// lease takes the job of a delivery out of the queue.
func (q *queue) lease(d *v1.Delivery) job {
	got := job{value: string(d.GetRecord().GetValue()), failures: d.GetAttempt() - 1, redriven: d.GetRedriven()}
	i := slices.IndexFunc(q.jobs, func(j job) bool {
		return j.value == got.value && j.redriven == got.redriven && time.Until(j.due) < time.Microsecond &&
			(j.failures == got.failures || j.lapsed && j.failures+1 == got.failures)
	})
	if i < 0 {
		fail("the queue delivers %+v, want one of %+v", got, q.jobs)
	}
	q.jobs = slices.Delete(q.jobs, i, i+1)
	q.ids.check(d)
	return got
}

const stale = v1.Reason_REASON_STALE_RECEIPT

// endLease makes the call that ends a lease in some way. The delay is that of a nack.
func (r *run) endLease(s *stream, name, how, receipt string, delay time.Duration) (reason v1.Reason) {
	receipts := []string{receipt}
	switch how {
	case "ack":
		_, reason = try[v1.AckResponse](r, &v1.AckRequest{Stream: s.name, Group: name, Receipts: receipts}, stale)
	case "nack":
		_, reason = try[v1.NackResponse](r, &v1.NackRequest{Stream: s.name, Group: name, Receipts: receipts, Delay: durationpb.New(delay)}, stale)
	case "reject":
		_, reason = try[v1.RejectResponse](r, &v1.RejectRequest{Stream: s.name, Group: name, Receipts: receipts}, stale)
	case "release":
		_, reason = try[v1.NackResponse](r, &v1.NackRequest{Stream: s.name, Group: name, Receipts: receipts, Release: true}, stale)
	case "postpone":
		request := &v1.NackRequest{Stream: s.name, Group: name, Receipts: receipts, Postpone: true, Delay: durationpb.New(delay)}
		_, reason = try[v1.NackResponse](r, request, stale)
	case "abandon":
		lease := durationpb.New(100 * time.Millisecond)
		_, reason = try[v1.ExtendResponse](r, &v1.ExtendRequest{Stream: s.name, Group: name, Receipts: receipts, Lease: lease}, stale)
	}
	return reason
}

// settle ends a lease. A worker that crashes lets all of its leases expire.
func (r *run) settle(s *stream, name string, j job, receipt string, crash bool) {
	q, after := s.queues[name], j
	how := oneOf(r, "ack", "ack", "nack", "nack", "reject", "release", "postpone", "abandon")
	if crash {
		how = "abandon"
	}
	if how == "abandon" && j.failures+1 == q.maxAttempts {
		how = "nack"
	}
	r.log[len(r.log)-1] += ", " + how + " " + j.value
	delay := oneOf(r, 0, time.Second, 5*time.Second)
	switch how {
	case "nack":
		after.failures, after.due = j.failures+1, time.Now().Add(delay)
	case "postpone":
		after.due = time.Now().Add(delay)
	case "reject":
		after.failures = q.maxAttempts
	case "abandon":
		after.lapsed = true
	}
	reason := r.endLease(s, name, how, receipt, delay)
	switch {
	case reason == stale && !r.uncertain:
		fail("a live worker has lost the lease of %s", j.value)
	case after.failures == q.maxAttempts:
		r.bury(s, name, j, reason == stale)
	case reason == stale: // The former leader may have stored the result.
		j.doubtful, j.lapsed = how == "ack", how == "nack" || how == "abandon"
		q.jobs = append(q.jobs, j)
	case how != "ack":
		q.jobs = append(q.jobs, after)
	}
}

// bury waits for the dead letter of a job. If its last failure may not be stored, the job may still be in the queue.
func (r *run) bury(s *stream, name string, j job, unknown bool) {
	q, mayRepeat := s.queues[name], r.uncertain || r.fault != nil || r.realTime // A new leader may store the letter again.
	r.endOutage()
	added := len(r.awaitLetters(s, name)) - len(q.dead)
	// A leader that has inherited dying records, also from a snapshot, may find an earlier letter of the same record.
	reused := added == 0 && (mayRepeat || !j.redriven) && slices.Contains(q.dead, j.value)
	switch {
	case reused && !unknown:
	case added == 0 && unknown:
		j.doubtful = j.doubtful || reused
		q.jobs = append(q.jobs, j)
	case added > 1 && mayRepeat:
		q.dead = append(q.dead, slices.Repeat([]string{j.value}, added)...)
	default:
		q.dead = append(q.dead, j.value)
	}
	r.checkDeadLetters(s, name)
}

// handleDeadLetters redrives or discards the oldest dead letter, or all.
func (r *run) handleDeadLetters() {
	s, name, q := r.pickQueue()
	if s == nil || len(q.dead) == 0 {
		return
	}
	r.endOutage() // A redrive that fails may deliver its records twice.
	letters, all, redrive := r.checkDeadLetters(s, name), r.oneIn(2), !r.oneIn(3)
	var ids []uint64
	if !all {
		letters, ids = letters[:1], []uint64{letters[0].GetId()}
	}
	if redrive {
		r.say("redrive %v in queue %s of %s", letterValues(letters), name, s.name)
		once[v1.RedriveDeadLettersResponse](r, &v1.RedriveDeadLettersRequest{Stream: s.name, Group: name, Ids: ids, All: all},
			v1.Reason_REASON_NOT_FOUND)
	} else {
		r.say("discard %v in queue %s of %s", letterValues(letters), name, s.name)
		once[v1.DiscardDeadLettersResponse](r, &v1.DiscardDeadLettersRequest{Stream: s.name, Group: name, Ids: ids, All: all},
			v1.Reason_REASON_NOT_FOUND)
	}
	for _, value := range letterValues(letters) {
		i := slices.Index(q.dead, value)
		q.dead = slices.Delete(q.dead, i, i+1)
		if redrive {
			for attempt := range r.attempts { // Each one that failed may have stored a copy too.
				q.jobs = append(q.jobs, job{value: value, redriven: true, doubtful: attempt > 0})
			}
		}
	}
}

func (r *run) resetQueue() {
	s, name, q := r.pickQueue()
	if s == nil {
		return
	}
	to := oneOf(r, "earliest", "earliest", "latest")
	r.say("reset queue %s of %s to the %s offsets", name, s.name, to)
	for number, sh := range s.shards {
		offset := sh.start
		if to == "latest" {
			offset = sh.tail()
		}
		r.commit(s, name, uint32(number), offset, true)
		q.remove(sh.records)
		q.add(q.withoutCancelled(sh.records[offset:]))
	}
}

func (r *run) deleteQueue() {
	if s, name, _ := r.pickQueue(); s != nil {
		r.dropQueue(s, name)
	}
}

func (r *run) dropQueue(s *stream, name string) {
	r.say("delete queue %s of %s", name, s.name)
	once[v1.DeleteQueueResponse](r, &v1.DeleteQueueRequest{Stream: s.name, Group: name}, v1.Reason_REASON_NOT_FOUND)
	delete(s.queues, name)
}
