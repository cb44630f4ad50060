package http

import (
	"cmp"
	"math"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// This file charges the chunks that are being sent to the server's pool. Each kind of use stops at a
// different part of the pool, so that the more important ones still find memory:
//
//	1/4  the older chunks of a fanout
//	1/2  the newest chunk of a fanout
//	3/4  a large chunk of a reader
//	7/8  a small chunk of a reader
//	all  the bodies of requests; see package budget

const (
	// freeBytes is the size up to which a chunk is not charged. The connection's buffers are larger.
	freeBytes = 2 << 10
	// smallBytes is the size up to which a chunk is small.
	smallBytes = 64 << 10
)

var errNoMemory = &meta.Throttled{RetryAfter: time.Second, Why: "the broker's memory for responses is full"}

// hold makes the request's charge that of a chunk of the given size, and reports whether it fits. If
// not, clients that have stalled are disconnected, so that a later attempt succeeds.
func (x *exchange) hold(size int) bool {
	pool, whole, n := x.server.opts.Memory, x.server.opts.MemoryLimit, int64(size)
	limit := whole - whole/4
	switch {
	case n <= freeBytes:
		pool.Release(&x.memory)
		return true
	case n <= smallBytes:
		limit = whole - whole/8
	}
	// JSON can make one record larger than a small pool, and it must still be readable.
	if missing := min(n, whole/2) - x.memory.Held(); missing > 0 && !pool.GrowOrReclaim(&x.memory, missing, limit) {
		pool.Release(&x.memory)
		return false
	}
	pool.Shrink(&x.memory, n)
	return pool.TryGrow(&x.memory, n-x.memory.Held(), math.MaxInt64)
}

// readHeld returns a chunk that is charged to the request. A chunk's size is known only when it has been
// read. If it does not fit, it is dropped, and read again once the memory is there.
func (x *exchange) readHeld(read func() (*chunk, error)) (*chunk, error) {
	for deadline := time.Now().Add(memoryPatience); ; {
		c, err := read()
		if err != nil {
			x.server.opts.Memory.Release(&x.memory)
			return nil, err
		}
		size := cap(c.data)
		if x.hold(size) {
			return c, nil
		}
		x.charges.Refund() // The next read is charged again.
		if err := x.awaitMemory(size, deadline); err != nil {
			return nil, err
		}
	}
}

// awaitMemory repeats a hold that has failed. It returns errNoMemory at the deadline.
func (x *exchange) awaitMemory(size int, deadline time.Time) error {
	for {
		switch {
		case time.Now().After(deadline):
			return errNoMemory
		case !x.server.sleep(x.ctx, memoryPoll):
			return cmp.Or[error](x.ctx.Err(), api.ErrStopping)
		case x.hold(size):
			return nil
		}
	}
}

// keep appends a chunk to the fanout, and drops the oldest ones that are above its limits. If even the new
// chunk does not fit, the readers read for themselves. The caller holds f.mu.
func (f *fanout) keep(c *chunk) {
	pool, whole := f.server.opts.Memory, f.server.opts.MemoryLimit
	for len(f.chunks) > 0 && (f.memory.Held()+c.memory() > fanoutBytes || c.added.Sub(f.chunks[0].added) > fanoutWait || pool.Load()+c.memory() > whole/4) {
		pool.Shrink(&f.memory, f.memory.Held()-f.chunks[0].memory())
		f.chunks[0], f.chunks = nil, f.chunks[1:]
	}
	limit := whole / 2
	if cap(c.data) <= freeBytes {
		limit = math.MaxInt64
	}
	if pool.TryGrow(&f.memory, c.memory(), limit) { // It fails only if no older chunk is left, or in a race.
		f.chunks = append(f.chunks, c)
	} else {
		f.dropChunks()
	}
}

// dropChunks frees all chunks. The caller holds f.mu, or is the last user of the fanout.
func (f *fanout) dropChunks() {
	f.chunks = nil
	f.server.opts.Memory.Release(&f.memory)
}

// memory returns the approximate memory of a chunk.
func (c *chunk) memory() int64 { return int64(cap(c.data)) + 256 }
