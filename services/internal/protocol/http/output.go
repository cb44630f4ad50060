package http

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/services/internal/security/access"
)

// output writes the body of a response. It disconnects a client that does not accept the data in
// time, or that has stalled when its credential ends or when others need its memory.
//
// A deadline is set only once it has passed, because HTTP/2 ends a stream at its deadline even while
// nothing is being written.
type output struct {
	x       *exchange
	stalled *time.Timer
	unwatch func() bool // Nil without tokens.

	mu     sync.Mutex
	closed bool // The response must not be touched any more.
}

func (x *exchange) newOutput() *output {
	o := &output{x: x}
	o.stalled = time.AfterFunc(writeLimit, o.cut)
	if ctx := x.ctx; x.server.api.Authority() != nil {
		o.unwatch = context.AfterFunc(ctx, func() {
			if access.Revoked(ctx) != nil {
				time.AfterFunc(revokedGrace, o.cut)
			}
		})
	}
	return o
}

// write sends a chunk, and then frees its memory.
func (o *output) write(flush bool, parts ...[]byte) error {
	o.stalled.Reset(writeLimit)
	defer o.stalled.Stop()
	pool, share := o.x.server.opts.Memory, &o.x.memory
	charged := share.Held() > 0
	if charged {
		pool.Arriving(share, func() { time.AfterFunc(0, o.cut) }) // Unlike o.cut, this never blocks.
		defer pool.Release(share)
	}
	for _, part := range parts {
		for step := range slices.Chunk(part, writeStep) {
			if _, err := o.x.w.Write(step); err != nil {
				return err
			}
			if len(step) == writeStep {
				o.stalled.Reset(writeLimit)
			}
			if charged {
				share.Advance()
			}
		}
	}
	if flush {
		return http.NewResponseController(o.x.w).Flush()
	}
	return nil
}

func (o *output) cut() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.closed {
		_ = http.NewResponseController(o.x.w).SetWriteDeadline(time.Unix(1, 0))
	}
}

func (o *output) close() {
	o.stalled.Stop()
	if o.unwatch != nil {
		o.unwatch()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
}
