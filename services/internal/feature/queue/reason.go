package queue

import (
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file keeps the reasons of failures beyond the end of their lane. The log does not have them, and a lane ends soon
// after its last worker, so that its shard can hibernate.

const reasonAge, keptReasons = 24 * time.Hour, 2048

// failureKey names one failure of a job.
type failureKey struct {
	laneKey
	term     Term // Without the epoch.
	offset   meta.Offset
	failures uint16
}

func (l *lane) failureKey(offset meta.Offset, failures uint16) failureKey {
	term := l.machine.term
	term.Epoch = 0
	return failureKey{laneKey{l.id, l.queue.Group}, term, offset, failures}
}

func (l *lane) keepReasons() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for offset, s := range l.machine.slots {
		if s.reason != "" {
			l.service.reasons.Put(l.failureKey(offset, s.failures&^rejected), s.reason)
		}
	}
}

// describe is [machine.describe] with the reason that an earlier lane had. l.mu is held.
func (l *lane) describe(st *State, d entry.Due) JobStatus {
	job := l.machine.describe(l.now(), st, d)
	if job.Reason == "" && (job.State.cancellable() || job.State == JobRunning) {
		job.Reason, _ = l.service.reasons.Get(l.failureKey(d.Offset, job.Failures))
	}
	return job
}
