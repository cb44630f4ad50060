package download

import (
	"context"
	"time"
)

// Linger is how long a download continues after its last user has left. A client that polls
// with short deadlines, or reads one page per call, returns within that time and finds the
// download further on.
const Linger = 5 * time.Second

// downloadJob is the lifetime of the requests for one or more flights. Its users are the
// readers that wait for one of the flights, and the scan that started it to read ahead. It
// is cancelled when it has had no user for [Linger]. The cache's mutex guards it.
type downloadJob struct {
	ctx       context.Context
	cancel    context.CancelFunc
	tasks     int         // Flights that have not finished, and a request for several of them.
	users     int         // Waiting readers, and startedBy.
	startedBy *Scan       // It is nil if a reader started the job, or the scan has ended.
	timer     *time.Timer // It runs while there is no user.
}

// newJob starts the lifetime of some tasks. The scan may be nil. The caller holds c.mu.
func (c *Cache) newJob(tasks int, startedBy *Scan) *downloadJob {
	j := &downloadJob{tasks: tasks, startedBy: startedBy}
	j.ctx, j.cancel = context.WithCancel(c.ctx)
	if startedBy == nil {
		return j
	}
	if startedBy.jobs == nil {
		startedBy.jobs = map[*downloadJob]struct{}{}
	}
	startedBy.jobs[j] = struct{}{}
	j.users++
	return j
}

// cancelled reports whether the job was cancelled. No reader may join it then.
func (j *downloadJob) cancelled() bool { return j.ctx.Err() != nil }

// join adds a user. The caller holds the cache's mutex.
func (j *downloadJob) join() {
	j.users++
	j.stopTimer()
}

// leave removes a user. The caller holds c.mu.
func (c *Cache) leave(j *downloadJob) {
	j.users--
	if j.users > 0 || j.tasks == 0 {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(Linger, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if j.timer == timer { // Otherwise a user joined while this call waited for the mutex.
			j.cancel()
		}
	})
	j.timer = timer
}

// taskDone records the end of one task, and frees the job after the last. The caller holds the cache's mutex.
func (j *downloadJob) taskDone() {
	j.tasks--
	if j.tasks > 0 {
		return
	}
	j.stopTimer()
	j.cancel()
	if j.startedBy != nil {
		delete(j.startedBy.jobs, j)
	}
}

func (j *downloadJob) stopTimer() {
	if j.timer != nil {
		j.timer.Stop()
		j.timer = nil
	}
}
