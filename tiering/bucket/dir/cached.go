package dir

import (
	"sync"

	"github.com/varve-io/varve/tiering/bucket"
)

// mostCached is how many bytes of the newest large objects stay in the system's cache for having been
// written: readers that lag a little want those. Without a bound, uploads go through all of the
// machine's memory, at the cost of what is read again, such as the log.
const mostCached = 512 << 20

// cached lists those objects. Safe for concurrent use.
type cached struct {
	mu      sync.Mutex
	objects []bucket.Info // oldest first
	bytes   int64
}

// add notes an object that was written, and returns the keys that it displaces.
func (c *cached) add(o bucket.Info) (displaced []string) {
	if o.Size < behindStep {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.objects, c.bytes = append(c.objects, o), c.bytes+o.Size
	for c.bytes > mostCached {
		oldest := c.objects[0]
		displaced = append(displaced, oldest.Key)
		c.objects, c.bytes = c.objects[1:], c.bytes-oldest.Size
	}
	return displaced
}

// displace has the system's cache give up as much as a new object took.
func (b *Bucket) displace(by bucket.Info) {
	for _, key := range b.cached.add(by) {
		if f, err := b.root.Open(key); err == nil { // else it is probably deleted
			uncache(f)
			_ = f.Close() // nothing was written
		}
	}
}
