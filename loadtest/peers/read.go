package peers

import (
	"context"
	"sync"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Read makes a [driver.Client]'s Read of a library that calls back from its own goroutines,
// perhaps even after it was stopped. It is safe for concurrent use.
type Read struct {
	ended chan error

	mu   sync.Mutex
	each func(driver.Position, []byte) // nil once it has ended
}

// NewRead passes records to each.
func NewRead(each func(driver.Position, []byte)) *Read {
	return &Read{each: each, ended: make(chan error, 1)}
}

// Deliver passes a record on, unless the read has ended. It does not keep the value.
func (r *Read) Deliver(offset uint64, value []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.each != nil {
		r.each(driver.Position{Offset: offset}, value)
	}
}

// End ends the read, with nil if it is complete. Only the first call counts.
func (r *Read) End(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.each != nil {
		r.each = nil
		r.ended <- err
	}
}

// Wait returns what End was given, or ctx's error. Nothing is delivered afterwards.
func (r *Read) Wait(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { r.End(ctx.Err()) })()
	return <-r.ended
}
