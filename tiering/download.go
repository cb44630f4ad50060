package tiering

import (
	"context"
	"time"
)

// linger is how long a download goes on after its last user has left. A client that polls
// with short deadlines, or reads one page per call, returns within that time and finds the
// download further on.
const linger = 5 * time.Second

// downloadJob is the lifetime of the requests for one or more flights. Its users are the
// readers that wait for one of the flights, and the scan that started it to read ahead. It
// is cancelled when it has had no user for linger. The cache's mutex guards it.
type downloadJob struct {
	ctx    context.Context
	cancel context.CancelFunc
	tasks  int         // flights that have not landed, and a request for several of them
	users  int         // waiting readers, and by
	by     *scan       // nil if a reader started it, or the scan has ended
	timer  *time.Timer // runs while there is no user
}

// newDownload starts the lifetime of some tasks. The scan may be nil. mu is held.
func (c *cache) newDownload(tasks int, by *scan) *downloadJob {
	d := &downloadJob{tasks: tasks, by: by}
	d.ctx, d.cancel = context.WithCancel(c.ctx)
	if by != nil {
		if by.downloads == nil {
			by.downloads = map[*downloadJob]struct{}{}
		}
		by.downloads[d] = struct{}{}
		d.users++
	}
	return d
}

// abandoned reports whether the download was cancelled. No reader may join it then.
func (d *downloadJob) abandoned() bool { return d.ctx.Err() != nil }

// join adds a user. mu is held.
func (d *downloadJob) join() {
	d.users++
	d.stopTimer()
}

// leave removes a user. mu is held.
func (c *cache) leave(d *downloadJob) {
	if d.users--; d.users > 0 || d.tasks == 0 {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(linger, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if d.timer == timer { // Otherwise a user joined while this call waited for mu.
			d.cancel()
		}
	})
	d.timer = timer
}

// done records the end of one task, and frees the download after the last. mu is held.
func (d *downloadJob) done() {
	if d.tasks--; d.tasks > 0 {
		return
	}
	d.stopTimer()
	d.cancel()
	if d.by != nil {
		delete(d.by.downloads, d)
	}
}

func (d *downloadJob) stopTimer() {
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}
