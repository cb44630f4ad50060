package gc

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

// Suspend forgets a shard's queued garbage and returns when no delete of it is running. Nothing
// of the shard is queued until resume is called, which requests a scan. It is for a repair, which
// rebuilds a manifest from the objects in the bucket, whether they were retired or not.
func (c *Collector) Suspend(ctx context.Context, id meta.ShardID) (resume func(), err error) {
	c.queue.suspend(id)
	resume = func() { c.queue.resume(id, time.Now()) }
	select {
	case c.deleting <- struct{}{}:
		<-c.deleting
		return resume, nil
	case <-ctx.Done():
		resume()
		return nil, meta.Errorf(meta.ErrUnavailable, "shard %s: running deletes have not ended in time: check the object store and try again", id)
	}
}

func (q *queue) suspend(id meta.ShardID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.of(id)
	w.suspended++
	clear(w.items)
}

func (q *queue) resume(id meta.ShardID, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wantScan(id, now, false)
	w := q.of(id)
	w.suspended--
	w.firstScan = w.scan.seq
}
