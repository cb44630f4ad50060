package edge

import (
	"context"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/broker"
)

// channel is one appending session of a [trunk]. It has a goroutine only while it waits:
// to be opened, for its shard's leadership, for room in a log.
//
//	opening --> direct --(a batch has to wait)--> backlogged: a goroutine hands batches on, in order
//	   |          ^                                   |
//	   |          +-----------(none is left)----------+
//	   +--> from any: stopped (takes nothing more) --(all is answered)--> closed
type channel struct {
	t      *trunk
	number uint64
	began  time.Time
	ctx    context.Context // ends when it is closed
	cancel context.CancelFunc

	mu             sync.Mutex     // taken under a shard's lock: the broker is not called under it
	w              *writer        // nil while it is being opened
	pending        int            // places without an answer that has left
	oldest, newest *place         // of those, in a ring whose other places are free
	backlog        []waitingBatch // its first one is with the goroutine
	stopped        error
	closed         bool
}

// place is a slot, which may be filled before those ahead of it.
type place struct {
	slot
	filled bool
	next   *place
}

type waitingBatch struct {
	*place
	data []byte
}

func newChannel(t *trunk, number uint64) *channel {
	c := &channel{t: t, number: number, began: time.Now()}
	c.ctx, c.cancel = context.WithCancel(t.conn.Context())
	return c
}

// work runs f beside the link's reader. As in any handler, a defect costs the connection.
func (c *channel) work(f func()) {
	c.t.workers.Go(func() {
		defer func() {
			if p := recover(); p != nil {
				c.t.s.opts.Logger.Error("a handler panicked", "procedure", link.AppendPath, "panic", p, "stack", string(debug.Stack()))
				c.t.conn.Close()
			}
		}()
		f()
	})
}

func (c *channel) open(request *varvev1.AppendSessionOpen) {
	if c.t.s.drain.Err() != nil {
		c.stop(errStopping)
		return
	}
	w, opened, err := c.t.s.openWriter(c.ctx, c.t.header, request)
	if err != nil {
		c.stop(c.t.s.complete(c.ctx, err))
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.w = w
	c.post(link.Answer, opened, new(reply))
}

// take hands a batch to the broker, or to the backlog. Only the link's reader calls it.
func (c *channel) take(data []byte) error {
	p, direct, err := c.place()
	if err != nil {
		return err
	}
	// Unpacking takes long enough to be worth another core.
	if info, _ := batch.Parse(data); direct && info.Compression == batch.None && c.w.hand(c.ctx, data, nil, &p.slot, false) {
		return nil
	}
	if err := c.t.hold(c.ctx, data); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.backlog = append(c.backlog, waitingBatch{p, data}); len(c.backlog) == 1 {
		c.work(c.catchUp)
	}
	return nil
}

// place takes the next one in the order of answers; direct says that no batch waits.
func (c *channel) place() (p *place, direct bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.stopped != nil:
		return nil, false, c.stopped
	case c.w == nil:
		return nil, false, meta.Invalidf("a batch came before the session was open: wait for the first answer")
	case c.pending == MaxInFlight:
		return nil, false, meta.Invalidf("more than %d batches are without an answer", MaxInFlight)
	case c.newest == nil:
		p = c.newPlace()
		c.oldest, c.newest, p.next = p, p, p
	case c.pending > 0 && c.newest.next == c.oldest: // none is free
		p = c.newPlace()
		c.newest.next, p.next = p, c.oldest
	}
	c.newest = c.newest.next
	c.pending++
	return c.newest, len(c.backlog) == 0, nil
}

func (c *channel) newPlace() *place {
	p := new(place)
	p.fill = func(r broker.Result, err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		p.result, p.err, p.filled = r, err, true
		c.answer()
	}
	return p
}

// catchUp hands on the backlog. Nothing overtakes it, as a batch leaves it only once the
// broker has it.
func (c *channel) catchUp() {
	c.mu.Lock()
	for len(c.backlog) > 0 {
		next := c.backlog[0]
		c.mu.Unlock()
		if c.ctx.Err() == nil {
			c.w.hand(c.ctx, next.data, nil, &next.slot, true)
		}
		c.t.release(next.data)
		c.mu.Lock()
		c.backlog = slices.Delete(c.backlog, 0, 1)
	}
	c.mu.Unlock()
}

// answer posts the answers whose turn it is, and behind the last one the end. c.mu is held.
func (c *channel) answer() {
	memory := c.t.replies.Get().(*reply)
	defer c.t.replies.Put(memory)
	for p := c.oldest; c.pending > 0 && p.filled; p = c.oldest {
		c.post(link.Answer, c.w.answer(&p.slot, memory), memory)
		p.filled, c.oldest = false, p.next
		c.pending--
	}
	if c.stopped != nil && c.pending == 0 {
		d, _ := detail(c.stopped)
		c.post(link.End, d, memory)
		c.finish(c.stopped)
	}
}

// post sends a message. c.mu is held.
func (c *channel) post(kind link.Kind, m proto.Message, memory *reply) {
	if c.closed {
		return
	}
	b, err := proto.MarshalOptions{}.MarshalAppend(memory.encoded[:0], m)
	if err != nil {
		_ = c.t.conn.Break(err) // or the next answer would be taken for this one
		return
	}
	if len(b) < link.LendFrom {
		memory.encoded = b
	} else {
		memory.encoded = nil
	}
	c.t.conn.Post(c.number, kind, nil, b)
}

// stop takes no more batches, and ends the session once those before are answered.
func (c *channel) stop(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped == nil {
		c.stopped = why
		c.answer()
	}
}

// close ends a session whose client wants no more answers.
func (c *channel) close(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finish(why)
}

// finish is close. c.mu is held.
func (c *channel) finish(why error) {
	if !c.closed {
		c.closed = true
		c.cancel()
		c.t.forget(c)
		(&watcher{c.t.s.Server}).done(varvev1connect.StreamServiceAppendSessionProcedure, c.began, wire(why))
	}
}
