package model

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file has the operations and the checks for delayed, listed, retried and cancelled jobs, and for the settings of queues.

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

// paceQueue sets or removes a back-off and a rate limit, which only make jobs a little later.
func (r *run) paceQueue() {
	s, name, _ := r.pickQueue()
	if s == nil {
		return
	}
	settings := &v1.QueueSettings{RetryDelay: durationpb.New(oneOf(r, 0, 50*time.Millisecond)), RateLimit: new(oneOf[float64](r, 0, 20, 500))}
	r.say("set queue %s of %s to {%v}", name, s.name, settings)
	call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: name, Settings: settings})
	r.work()
}

// cancelJob looks up the job of some record, and tries to cancel it.
func (r *run) cancelJob() {
	if r.pick(hasQueue) == nil {
		r.configureQueue()
	}
	s, name, q := r.pickQueue()
	if s == nil {
		return
	}
	number, sh := r.pickShard(s)
	offset := r.between(sh.start, sh.tail())
	request := &v1.CancelJobRequest{Stream: s.name, Group: name, Shard: number, Offset: offset}
	r.say("cancel offset %d of shard %d in queue %s of %s", offset, number, name, s.name)
	if offset == sh.tail() {
		expect[v1.CancelJobResponse](r, request, v1.Reason_REASON_NOT_FOUND)
		return
	}
	value := sh.records[offset]
	copies := slices.DeleteFunc(slices.Clone(q.jobs), func(j job) bool { return j.value != value })
	dead := slices.Contains(q.dead, value)
	want := []v1.JobState{v1.JobState_JOB_STATE_DONE, v1.JobState_JOB_STATE_CANCELLED}
	switch {
	case len(copies) > 1 || len(copies) == 1 && (dead || copies[0].doubtful || copies[0].lapsed):
		return // Its state is not certain.
	case dead:
		want = []v1.JobState{v1.JobState_JOB_STATE_DEAD}
	case value == "":
		want = []v1.JobState{v1.JobState_JOB_STATE_DONE, v1.JobState_JOB_STATE_REMOVED}
	case len(copies) == 1 && r.writeOf(value).delay == longDelay:
		want = []v1.JobState{v1.JobState_JOB_STATE_DELAYED}
	case len(copies) == 1:
		want = []v1.JobState{v1.JobState_JOB_STATE_WAITING, v1.JobState_JOB_STATE_DELAYED, v1.JobState_JOB_STATE_RETRYING}
	}
	before := call[v1.GetJobResponse](r, &v1.GetJobRequest{Stream: s.name, Group: name, Shard: number, Offset: offset}).GetJob()
	if !slices.Contains(want, before.GetState()) || len(copies) == 1 && before.GetFailures() != copies[0].failures {
		fail("job %s is {%v}, want one of %v as in %+v", value, before, want, copies)
	}
	after := call[v1.CancelJobResponse](r, request).GetJob().GetState()
	if len(copies) == 0 && !slices.Contains(want, after) || len(copies) == 1 && after != v1.JobState_JOB_STATE_CANCELLED && !r.uncertain {
		fail("job %s was {%v}, and is %v after its cancellation", value, before, after)
	}
	q.jobs = slices.DeleteFunc(q.jobs, func(j job) bool { return j.value == value })
	if after == v1.JobState_JOB_STATE_CANCELLED {
		q.cancelled = append(q.cancelled, value)
	}
}

// retryJob lists the jobs of a queue, postpones one for longer than the history lasts, and ends that wait.
func (r *run) retryJob() {
	if r.pick(hasQueue) == nil {
		r.configureQueue()
	}
	s, name, q := r.pickQueue()
	if s == nil || r.realTime { // A call that stalls may lease jobs unnoticed.
		return
	}
	r.heal()
	if number, _ := r.pickShard(s); !r.delivers(q) {
		r.write(s, number, viaConnect, false)
	}
	r.say("list the jobs of queue %s of %s", name, s.name)
	r.checkJobList(s, name)
	if !r.delivers(q) {
		return
	}
	var deliveries []*v1.Delivery
	within(patience, func() {
		deliveries = call[v1.ReceiveResponse](r, &v1.ReceiveRequest{Stream: s.name, Group: name, MaxRecords: 1}).GetDeliveries()
		if len(deliveries) == 0 {
			notYet("the queue delivers nothing, want one of %+v", q.jobs)
		}
	})
	d := deliveries[0]
	j := q.lease(d)
	r.checkDelivery(s, q, j, nil)
	if j.redriven { // Its position may be that of other jobs too.
		r.settle(s, name, j, d.GetReceipt(), false)
		return
	}
	r.say("postpone %s, and retry it", j.value)
	if r.endLease(s, name, "postpone", d.GetReceipt(), longDelay) == stale {
		fail("a live worker has lost the lease of %s", j.value)
	}
	q.jobs = append(q.jobs, j)
	r.disturb(s)
	request := &v1.RetryJobRequest{Stream: s.name, Group: name, Shard: d.GetShard(), Offset: d.GetRecord().GetOffset()}
	isPostponed := func(listed *v1.ListedJob) bool {
		state := listed.GetStatus().GetState()
		waits := state == v1.JobState_JOB_STATE_DELAYED || state == v1.JobState_JOB_STATE_RETRYING
		return waits && !listed.GetStatus().GetRedriven() && listed.GetShard() == request.Shard && listed.GetOffset() == request.Offset
	}
	if started := r.listJobs(s, name, false); !slices.ContainsFunc(started, isPostponed) {
		fail("the started jobs are %v, want the postponed job %s among them", started, j.value)
	}
	if got := call[v1.RetryJobResponse](r, request).GetJob(); got.GetState() != v1.JobState_JOB_STATE_WAITING || got.GetFailures() != j.failures {
		fail("job %s is {%v} after its retry, want it waiting with %d failures", j.value, got, j.failures)
	}
	r.disturb(s)
	if started := r.listJobs(s, name, false); slices.ContainsFunc(started, isPostponed) {
		fail("job %s is postponed again after its retry: %v", j.value, started)
	}
	r.workOn(s, name, q)
}

func (r *run) listJobs(s *stream, name string, all bool) (jobs []*v1.ListedJob) {
	request := &v1.ListJobsRequest{Stream: s.name, Group: name, All: all, PageSize: oneOf[uint32](r, 0, 0, 3)}
	for {
		page := call[v1.ListJobsResponse](r, request)
		jobs = append(jobs, page.GetJobs()...)
		request.PageToken = page.GetNextPageToken()
		if request.PageToken == "" {
			return jobs
		}
	}
}

// checkJobList compares the list of all jobs with the model. It only counts the redriven ones, whose records may be gone.
func (r *run) checkJobList(s *stream, name string) {
	identify := func(value string, redriven bool) string {
		if redriven {
			return "a redriven job"
		}
		return value
	}
	q, got, least, most := s.queues[name], map[string]int{}, map[string]int{}, map[string]int{}
	for _, j := range q.jobs {
		most[identify(j.value, j.redriven)]++
	}
	for _, j := range q.certain() {
		least[identify(j.value, j.redriven)]++
	}
	for _, listed := range r.listJobs(s, name, true) {
		value := "a job without a record"
		if number := int(listed.GetShard()); number < len(s.shards) && listed.GetOffset() < s.shards[number].tail() {
			value = s.shards[number].records[listed.GetOffset()]
		}
		got[identify(value, listed.GetStatus().GetRedriven())]++
	}
	for _, what := range append(sortedKeys(got), sortedKeys(least)...) {
		if got[what] < least[what] || got[what] > most[what] {
			fail("queue %s of %s lists %q %d times, want %d to %d", name, s.name, what, got[what], least[what], most[what])
		}
	}
}

// failAllJobs lets every job of a queue with the default settings fail more often than it has attempts.
func (r *run) failAllJobs() {
	const name, count = "outage", 6
	if r.realTime {
		return
	}
	r.onScratch("let all jobs fail for a while", nil, func(s *stream) {
		r.apply(s, r.newWrite(0, viaConnect, count))
		settle := func(how string, n int) {
			for n > 0 {
				request := &v1.ReceiveRequest{Stream: s.name, Group: name, MaxRecords: count, Wait: durationpb.New(time.Second)}
				var got []*v1.Delivery
				within(patience, func() {
					if got = call[v1.ReceiveResponse](r, request).GetDeliveries(); len(got) == 0 {
						notYet("the queue delivers nothing, and has the dead letters %v", r.deadLetters(s, name))
					}
				})
				for _, d := range got {
					r.endLease(s, name, how, d.GetReceipt(), 0)
				}
				n -= len(got)
			}
		}
		settle("nack", 2*count)
		oneOf(r, r.restartEach, r.restartAll, func() {})()
		settle("nack", 9*count)
		settle("ack", count)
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
	if !q.ordered || w.key == nil {
		return
	}
	sameKey := func(o job) bool {
		return r.writeOf(o.value).shard == w.shard && slices.Equal(r.writeOf(o.value).key, w.key)
	}
	records := s.shards[w.shard].records
	overtaken := func(o job) bool {
		other := r.writeOf(o.value)
		earlier := other.delay <= w.delay && slices.Index(records, o.value) < slices.Index(records, j.value)
		return sameKey(o) && !o.redriven && !j.redriven && earlier
	}
	if slices.ContainsFunc(held, sameKey) || slices.ContainsFunc(q.certain(), overtaken) {
		fail("the ordered queue delivers %s while it has %+v, and the worker holds %+v", j.value, q.jobs, held)
	}
}

// checkScheduled checks that a description tells the delayed jobs from the ready ones, whether or not a worker has met them.
func (r *run) checkScheduled(q *queue, d *v1.DescribeQueueResponse) {
	var got, least, most uint64
	for _, sh := range d.GetShards() {
		if sh.GetEstimated() {
			return
		}
		got += sh.GetScheduled()
	}
	for _, j := range q.jobs {
		if w := r.writeOf(j.value); w.delay == longDelay {
			least, most = least+1, most+1
		} else if w.delay > 0 && time.Since(w.sent) < w.delay+patience {
			most++
		}
	}
	if got < least || got > most {
		fail("the queue has %d scheduled jobs, want %d to %d of %+v: {%v}", got, least, most, q.jobs, d)
	}
}
