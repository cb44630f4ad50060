package queueapi

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file counts what the workers of queues do through this broker.

const (
	// workerLinger is how long a worker without jobs counts after its last request.
	workerLinger = 10 * time.Second
	// A rate covers rateSlots periods of rateSlot, of which the last has not ended.
	rateSlots, rateSlot = 12, 5 * time.Second
	// A broker tracks this many queues. Workers and jobs count as entries.
	maxTrackedQueues, maxTrackedEntries, maxEntriesPerQueue = 10_000, 100_000, 10_000
	// trackedPerReceive is how many jobs of one response show that their worker is busy. An extension adds any other.
	trackedPerReceive = 16
)

// BrokerActivity is what one broker has seen of a queue's workers.
type BrokerActivity struct {
	QueueRates
	Workers []string // They wait for jobs, or have just made a request.
	Holders []string // They hold jobs, unless they have settled them through another broker.
	Partial bool
	Push    PushResults
}

// QueueRates are the deliveries and the results of jobs per second.
type QueueRates struct{ Delivered, Done, Failed float64 }

func (r *QueueRates) add(o QueueRates, weight float64) {
	r.Delivered += o.Delivered * weight
	r.Done += o.Done * weight
	r.Failed += o.Failed * weight
}

// workerTracker is safe for concurrent use, and its zero value is ready.
type workerTracker struct {
	mu      sync.Mutex
	queues  map[queue.Ref]*trackedQueue // The keys have no number of shards.
	entries int
}

type trackedQueue struct {
	workers     map[string]*trackedWorker
	jobs        map[jobKey]heldJob
	slots       [rateSlots]rateCounts
	began, used time.Time
	refused     time.Time // When there was last no space for a worker.
}

type trackedWorker struct {
	receives int // Those in progress.
	seen     time.Time
}

func (w *trackedWorker) present(now time.Time) bool {
	return w.receives > 0 || now.Sub(w.seen) < workerLinger
}

type jobKey struct {
	offset   meta.Offset
	shard    uint32
	redriven bool
}

func jobKeyOf(r *queue.Receipt) jobKey { return jobKey{r.Offset, r.Shard, r.Redriven} }

type heldJob struct {
	worker string
	lease  time.Duration // That of the delivery.
	until  time.Time
}

type rateCounts struct {
	number int64
	QueueRates
}

func (q *trackedQueue) counts(now time.Time) *rateCounts {
	number := now.UnixNano() / int64(rateSlot)
	s := &q.slots[number%rateSlots]
	if s.number != number {
		*s = rateCounts{number: number}
	}
	return s
}

// update calls f under the lock, unless there is no space for the queue.
func (t *workerTracker) update(ref queue.Ref, f func(q *trackedQueue, now time.Time)) {
	now := time.Now()
	ref.Shards = 0
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[ref]
	if q == nil {
		if len(t.queues) >= maxTrackedQueues {
			return
		} else if t.queues == nil {
			t.queues = map[queue.Ref]*trackedQueue{}
		}
		q = &trackedQueue{began: now, workers: map[string]*trackedWorker{}, jobs: map[jobKey]heldJob{}}
		t.queues[ref] = q
	}
	q.used = now
	f(q, now)
}

// see notes a request of a worker. If there is no space, the result is not tracked.
func (t *workerTracker) see(q *trackedQueue, name string, now time.Time) *trackedWorker {
	w := q.workers[name]
	if w == nil {
		w = new(trackedWorker)
		if len(q.workers) < maxEntriesPerQueue && t.entries < maxTrackedEntries {
			q.workers[name] = w
			t.entries++
		} else {
			q.refused = now
		}
	}
	w.seen = now
	return w
}

// hold notes who has a job. Jobs leave half of the space to workers.
func (t *workerTracker) hold(q *trackedQueue, key jobKey, job heldJob) {
	if _, known := q.jobs[key]; !known {
		if len(q.jobs) >= maxEntriesPerQueue || t.entries >= maxTrackedEntries/2 {
			return
		}
		t.entries++
	}
	q.jobs[key] = job
}

// receive counts a worker during a receive, and then its deliveries.
func (t *workerTracker) receive(ref queue.Ref, name string, receive func() ([]Delivery, error)) (got []Delivery, _ error) {
	var w *trackedWorker
	t.update(ref, func(q *trackedQueue, now time.Time) {
		w = t.see(q, name, now)
		w.receives++
	})
	defer t.update(ref, func(q *trackedQueue, now time.Time) {
		if w != nil {
			w.receives, w.seen = w.receives-1, now
		}
		q.counts(now).Delivered += float64(len(got))
		for i := max(len(got)-trackedPerReceive, 0); i < len(got); i++ {
			d := &got[i]
			t.hold(q, jobKeyOf(&d.Receipt), heldJob{name, d.Lease, now.Add(d.Lease)})
		}
	})
	return receive()
}

// settled counts the receipts of a settlement that have no error. Only an extension uses the worker's name.
func (t *workerTracker) settled(ref queue.Ref, name string, how *queue.Settlement, outcomes []error) {
	t.update(ref, func(q *trackedQueue, now time.Time) {
		counts := q.counts(now)
		for i, err := range outcomes {
			key := jobKeyOf(&how.Receipts[i])
			if err != nil {
				continue
			}
			switch how.Action {
			case QueueExtend:
				t.extend(q, key, name, how.Duration, now)
				continue
			case QueueAck:
				counts.Done++
			case QueueNack, QueueReject:
				counts.Failed++
			}
			before := len(q.jobs)
			delete(q.jobs, key)
			t.entries -= before - len(q.jobs)
		}
	})
}

// extend keeps the name of the delivery, because a worker without a name may use several connections.
func (t *workerTracker) extend(q *trackedQueue, key jobKey, name string, lease time.Duration, now time.Time) {
	job := q.jobs[key]
	if !job.until.After(now) { // Another broker has delivered it, and the queue's lease is not known here.
		job = heldJob{worker: name, lease: time.Minute}
	}
	if lease == 0 {
		lease = job.lease
	}
	job.until = now.Add(lease)
	t.hold(q, key, job)
	t.see(q, job.worker, now)
}

func (t *workerTracker) activity(ref queue.Ref) (a BrokerActivity) {
	ref.Shards = 0
	t.mu.Lock()
	defer t.mu.Unlock()
	q, now := t.queues[ref], time.Now()
	if q == nil {
		return BrokerActivity{Partial: len(t.queues) >= maxTrackedQueues}
	}
	for name, w := range q.workers {
		if w.present(now) {
			a.Workers = append(a.Workers, name)
		}
	}
	holders := map[string]bool{}
	for _, job := range q.jobs {
		if job.until.After(now) {
			holders[job.worker] = true
		}
	}
	a.Holders, a.Partial = slices.Collect(maps.Keys(holders)), now.Sub(q.refused) < queue.MaxWait
	first := q.counts(now).number - (rateSlots - 1)
	period := min(now.Sub(time.Unix(0, first*int64(rateSlot))), max(now.Sub(q.began), rateSlot))
	for _, s := range q.slots {
		if s.number >= first {
			a.add(s.QueueRates, 1/period.Seconds())
		}
	}
	return a
}

// prune frees what no longer counts.
func (t *workerTracker) prune() {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries = 0
	for ref, q := range t.queues {
		maps.DeleteFunc(q.workers, func(_ string, w *trackedWorker) bool { return !w.present(now) })
		maps.DeleteFunc(q.jobs, func(_ jobKey, job heldJob) bool { return !job.until.After(now) })
		entries := len(q.workers) + len(q.jobs)
		if t.entries += entries; entries == 0 && now.Sub(q.used) >= rateSlots*rateSlot {
			delete(t.queues, ref)
		}
	}
}
