package link

import (
	"slices"
	"time"
)

// lull is how long a connection must have rested for a frame to be taken for a lone one.
const lull = 50 * time.Microsecond

// writeNow writes a lone short frame without waiting, and reports whether all of it left. To
// wake the connection's goroutine costs as much as the write, and pays only where frames come
// together: so this is tried only after a rest, and after a write that carried just one.
func (c *Conn) writeNow() bool {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	default:
		return false
	}
	o, q := &c.out, &c.queue
	if o.unblocked == nil || o.shut || o.crowded || time.Since(o.wrote) < lull {
		return false
	}
	q.Lock()
	defer q.Unlock()
	if q.count != 1 || len(q.lent) > 0 || c.ctx.Err() != nil { // a write that failed may have ended inside a frame
		return false
	}
	q.own = slices.Delete(q.own, 0, o.unblocked(q.own))
	o.spoke, o.wrote = true, time.Now()
	if q.size = len(q.own); q.size == 0 {
		q.reset()
	}
	return q.size == 0
}
