package queueapi

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file adds up what all brokers have seen of a queue's workers.

const (
	maxWorkerName, maxWorkerNames = 128, 100
	// activityWait is how long a description waits for the other brokers.
	activityWait = time.Second
)

// QueueID names a queue between brokers.
type QueueID = queue.Ref

// QueueActivity is what the workers of a queue have done recently.
type QueueActivity struct {
	QueueRates
	Workers int
	Names   []string // Of the first workers.
	Partial bool     // The figures may be too low.
	Push    PushResults
}

// QueueDescription is the state of a queue and of its workers.
type QueueDescription struct {
	queue.Description
	Activity QueueActivity
	Holds    []string // What the queue keeps beyond the retention or the expiry of its stream.
}

func validateWorker(name string) error {
	if len(name) > maxWorkerName {
		return meta.Invalidf("the worker's name has %d bytes: the maximum is %d", len(name), maxWorkerName)
	}
	return nil
}

// workerName returns the name in a request, or else the caller's network address.
func workerName(by api.Caller, given string) string {
	if by.Call != nil && given == "" {
		return by.Call.Connection
	}
	return given
}

// BrokerActivity returns this broker's part of a queue's activity to another broker.
func (s Queues) BrokerActivity(ctx context.Context, by api.Caller, q QueueID) (BrokerActivity, error) {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return BrokerActivity{}, err
	}
	return s.ownActivity(q), nil
}

func (c *state) ownActivity(q queue.Ref) BrokerActivity {
	a := c.tracker.activity(q)
	a.Push = c.pushes.Results(q)
	return a
}

func (s Queues) activity(ctx context.Context, q queue.Ref, d *queue.Description) QueueActivity {
	ctx, cancel := context.WithTimeout(ctx, activityWait)
	defer cancel()
	brokers := s.broker.Registry().All()
	parts, err := api.InParallel(len(brokers), func(i int) (BrokerActivity, error) {
		if brokers[i].ID == s.core.Self().Broker {
			return BrokerActivity{}, nil
		}
		hop := s.core.HopTo(s.core.BrokerCaller(), brokers[i].ID)
		return api.CallBroker(s.core, hop, func(to Forwarder) (BrokerActivity, error) { return to.QueueActivity(ctx, q) })
	})
	running := d.Redriven.Leased
	for i := range d.Shards {
		running += d.Shards[i].Leased
	}
	if len(d.Shards) > 0 && d.Shards[0].Push.URL != "" { // It counts also while it is idle.
		parts = append(parts, BrokerActivity{Workers: []string{pushWorker}})
	}
	a := mergeActivity(append(parts, s.ownActivity(q)), running)
	a.Partial = a.Partial || err != nil
	return a
}

// mergeActivity counts each worker once. A broker misses the settlements through other brokers, so no more
// workers count for their jobs alone than there are running jobs.
func mergeActivity(parts []BrokerActivity, running uint64) (a QueueActivity) {
	names := map[string]bool{}
	for _, part := range parts {
		a.add(part.QueueRates, 1)
		a.Push.Merge(part.Push)
		a.Partial = a.Partial || part.Partial
		for _, name := range part.Workers {
			names[name] = true
		}
	}
	for _, part := range parts {
		for _, name := range part.Holders {
			if !names[name] && running > 0 {
				names[name] = true
				running--
			}
		}
	}
	a.Workers, a.Names = len(names), slices.Sorted(maps.Keys(names))[:min(len(names), maxWorkerNames)]
	return a
}
