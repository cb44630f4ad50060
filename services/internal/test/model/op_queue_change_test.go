package model

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file checks that a new filter needs a confirmation while jobs are unfinished, and a new order while jobs run.

const (
	unconfirmed = v1.Reason_REASON_CONFIRMATION_REQUIRED
	// noJobs is a filter that no record of a history passes.
	noJobs = "kind=none"
)

// refuseNewFilter tries to filter one of the history's queues. Later steps find out if that has cost a job.
func (r *run) refuseNewFilter() {
	s, name, q := r.pickQueue()
	if s == nil || r.realTime { // An attempt that stalls may arrive when the jobs are finished.
		return
	}
	filtered := func(j job) bool { return !j.redriven && !j.lapsed }
	if q.burying || !slices.ContainsFunc(q.certain(), filtered) {
		return
	}
	r.heal()
	r.changeQueue(s, name, &v1.QueueSettings{Filter: new(noJobs)}, true)
}

// changeQueue changes a queue without a confirmation, and checks whether the cluster asks for one.
func (r *run) changeQueue(s *stream, name string, change *v1.QueueSettings, mustAsk bool) {
	r.say("change queue %s of %s to {%v} without a confirmation", name, s.name, change)
	_, reason := try[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: name, Settings: change}, unconfirmed)
	if asked := reason == unconfirmed; asked != mustAsk {
		fail("the change of queue %s of %s to {%v} asks for a confirmation: %t, want %t", name, s.name, change, asked, mustAsk)
	}
	r.checkChange(s, name, change, !mustAsk)
}

// checkChange checks whether a queue has the filter or the order of a change.
func (r *run) checkChange(s *stream, name string, change *v1.QueueSettings, want bool) {
	got := call[v1.DescribeQueueResponse](r, &v1.DescribeQueueRequest{Stream: s.name, Group: name}).GetSettings()
	applied := got.GetOrdered() == change.GetOrdered()
	if change.Filter != nil {
		applied = got.GetFilter() == change.GetFilter()
	}
	if applied != want {
		fail("queue %s of %s has the settings {%v}; the change {%v} is applied: %t, want %t", name, s.name, got, change, applied, want)
	}
}

func jobKinds() []string { return []string{"ready", "delayed", "in a new shard", "redriven"} }

func (r *run) changeBusyQueue() { r.changeQueueWithJob(oneOf(r, jobKinds()...)) }

// changeQueueWithJob tries both changes while the only job of a queue waits, while it runs, and afterwards.
func (r *run) changeQueueWithJob(kind string) {
	r.onScratch("change its queue, whose job is "+kind, nil, func(s *stream) {
		ordered := r.oneIn(2)
		q := r.newScratchQueue(s, &v1.QueueSettings{Lease: durationpb.New(time.Hour), Ordered: &ordered})
		newFilter := &v1.QueueSettings{Filter: new(noJobs)}
		value := q.addOfKind(kind)
		r.disturb(s)
		if kind != "redriven" { // No filter applies to that.
			r.changeQueue(s, scratchGroup, newFilter, true)
		}
		r.changeQueue(s, scratchGroup, &v1.QueueSettings{Filter: new("")}, false)
		r.changeQueue(s, scratchGroup, &v1.QueueSettings{Ordered: new(!ordered)}, false)

		receipt := q.take(value)
		newOrder := &v1.QueueSettings{Ordered: &ordered}
		r.changeQueue(s, scratchGroup, newOrder, true)
		r.changeQueue(s, scratchGroup, &v1.QueueSettings{Ordered: new(!ordered)}, false)
		if r.pushes {
			url := fmt.Sprint("http://", receiverAddress, r.unique("/idle-"))
			request := &v1.ConfigurePushRequest{Stream: s.name, Group: scratchGroup, Push: &v1.PushSettings{Url: url}, Settings: newOrder}
			expect[v1.ConfigurePushResponse](r, request, unconfirmed)
		}
		if r.oneIn(2) {
			r.say("confirm the change of order")
			call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: scratchGroup, Settings: newOrder, Confirm: true})
			r.checkChange(s, scratchGroup, newOrder, true)
			receipt = q.take(value)
		}
		q.end("ack", receipt)
		r.changeQueue(s, scratchGroup, newFilter, false)
	})
}

func (q scratchQueue) addOfKind(kind string) (value string) {
	switch kind {
	case "redriven":
		value = q.addLetter()
		q.redrive()
		return value
	case "delayed":
		return q.add(3*time.Second, false).values[0]
	case "in a new shard":
		q.r.grow(q.s, 2, viaConnect)
	}
	return q.add(0, false).values[0]
}

func TestChangesThatAffectJobsNeedAConfirmation(t *testing.T) {
	for _, kind := range jobKinds() {
		t.Run(kind, func(t *testing.T) { mustPass(t, directed(func(r *run) { r.changeQueueWithJob(kind) })) })
	}
}
