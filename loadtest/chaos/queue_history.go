package main

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// jobID is a record's place in the queue's stream.
type jobID struct {
	shard  uint32
	offset uint64
}

// jobHistory is what the workers saw of one record.
type jobHistory struct {
	lastReceive time.Time // When the newest receive that delivered it began.
	firstAck    time.Time // When an ack was first answered.
	ackSent     bool      // An ack may have been stored without an answer.
	dead        bool
}

// queueHistory is what the workers of a queue saw. It is safe for concurrent use.
type queueHistory struct {
	mu     sync.Mutex
	jobs   map[jobID]jobHistory
	faults []error
}

func (h *queueHistory) update(id jobID, change func(*jobHistory)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.jobs == nil {
		h.jobs = map[jobID]jobHistory{}
	}
	j := h.jobs[id]
	change(&j)
	h.jobs[id] = j
}

func (h *queueHistory) fail(format string, args ...any) {
	const most = 10
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.faults) < most {
		h.faults = append(h.faults, fmt.Errorf(format, args...))
	}
}

func (h *queueHistory) delivered(id jobID, attempt int, receiveBegan time.Time) {
	if attempt > queueAttempts {
		h.fail("job %v was delivered as attempt %d of %d", id, attempt, queueAttempts)
	}
	h.update(id, func(j *jobHistory) {
		if receiveBegan.After(j.lastReceive) {
			j.lastReceive = receiveBegan
		}
	})
}

func (h *queueHistory) ackSent(id jobID) { h.update(id, func(j *jobHistory) { j.ackSent = true }) }

func (h *queueHistory) dead(id jobID) { h.update(id, func(j *jobHistory) { j.dead = true }) }

func (h *queueHistory) acked(id jobID, answered time.Time) {
	twice := false
	h.update(id, func(j *jobHistory) {
		if twice = !j.firstAck.IsZero(); !twice {
			j.firstAck = answered
		}
	})
	if twice {
		h.fail("the acks of two deliveries of job %v succeeded", id)
	}
}

// verdict returns what is wrong with the history of a queue that has no backlog, and whose shards
// end at tails. The workers must have stopped.
func (h *queueHistory) verdict(tails []uint64) error {
	answered := 0
	for shard, tail := range tails {
		for offset := range tail {
			id := jobID{uint32(shard), offset}
			switch j := h.jobs[id]; {
			case !j.ackSent && !j.dead:
				h.fail("job %v is neither done nor a dead letter", id)
			case j.firstAck.IsZero():
			case j.lastReceive.After(j.firstAck):
				h.fail("job %v was delivered after its ack", id)
			case j.dead:
				h.fail("job %v is a dead letter although its ack succeeded", id)
			default:
				answered++
			}
		}
	}
	if answered == 0 {
		h.fail("no job was acknowledged")
	}
	return errors.Join(h.faults...)
}
