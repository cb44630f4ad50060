package model

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file checks that finished work stays finished. A delivery of a job that the model does not list fails in
// [queue.lease], so the model only has to say which jobs a reset or an undelete brings back.

// noGrace is for queues whose attempts the model counts exactly. [run.failAllJobs] covers the grace period.
var noGrace = durationpb.New(0)

// jobIDs are the ids that the deliveries of a queue have had.
type jobIDs struct {
	byRecord map[string]string
	values   map[string]string // By id.
}

// check fails if a job has changed its id, or has that of another one.
func (j *jobIDs) check(d *v1.Delivery) {
	if j.byRecord == nil {
		j.byRecord, j.values = map[string]string{}, map[string]string{}
	}
	value := string(d.GetRecord().GetValue())
	record := fmt.Sprint(value, " ", d.GetShard(), d.GetRecord().GetOffset(), d.GetRecord().GetAppendTime().AsTime().UnixMicro())
	if id, seen := j.byRecord[record]; seen && id != d.GetId() {
		fail("job %s has the id %q, and had the id %q before", value, d.GetId(), id)
	}
	if other, seen := j.values[d.GetId()]; seen && other != value {
		fail("the jobs %s and %s both have the id %q", other, value, d.GetId())
	}
	j.byRecord[record], j.values[d.GetId()] = d.GetId(), value
}

// withoutCancelled returns the values that a reset makes jobs again.
func (q *queue) withoutCancelled(values []string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(value string) bool { return slices.Contains(q.cancelled, value) })
}

// resumeUndeletedQueues checks that the queues of an undeleted stream deliver nothing, and then returns them to the
// state of the model.
func (r *run) resumeUndeletedQueues(s *stream) {
	for _, name := range sortedKeys(s.queues) {
		r.say("check that queue %s of %s is paused after the undelete, and set it to paused: %t", name, s.name, s.queues[name].paused)
		got := call[v1.ReceiveResponse](r, &v1.ReceiveRequest{Stream: s.name, Group: name}).GetDeliveries()
		if len(got) > 0 {
			fail("the undeleted queue delivers %v before it is resumed", got)
		}
		settings := &v1.QueueSettings{Paused: new(s.queues[name].paused)}
		call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: name, Settings: settings})
	}
}

// startWorkerWith starts a worker that asks for more attempts than its queue has, which must be refused.
func (r *run) startWorkerWith(s *stream, name string, attempts uint32) {
	r.say("start a worker of queue %s of %s with %d attempts", name, s.name, attempts)
	expect[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{
		Stream: s.name, Group: name, Mode: v1.ConfigureMode_CONFIGURE_MODE_ENSURE, Settings: &v1.QueueSettings{MaxAttempts: attempts},
	}, v1.Reason_REASON_ALREADY_EXISTS)
}
