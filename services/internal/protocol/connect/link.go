package connect

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
)

const (
	// backlogBytes bounds what the sessions of one link hold while they wait for the broker.
	// Then the link is not read, which slows its client down.
	backlogBytes = 4 * link.SessionWindow
	// waitCost is what anything that waits counts for beside its bytes, a session that is being
	// opened too: it may have a goroutine.
	waitCost = 8 << 10
	// answerBytes bounds the answers that a client has not taken before it is listened to again.
	answerBytes = 1 << 20
	// farewell is how long a client may take to hang up once a stopping server has said all.
	farewell = time.Second
)

// trunk is a link that carries appending sessions. Its one goroutine reads a batch, checks
// it and hands it to the broker; whoever has an answer posts it. See [channel] for the
// batches that have to wait.
type trunk struct {
	s       *Server
	conn    *link.Conn
	caller  api.Caller
	backlog *semaphore.Weighted
	replies sync.Pool // of *reply
	workers sync.WaitGroup
	late    *time.Timer // cuts a frame that does not arrive

	mu       sync.Mutex          // no channel's is taken under it
	channels map[uint64]*channel // open ones
	emptied  chan struct{}       // closed when there are none; nil until the server stops
}

// link serves [link.AppendPath].
func (s *Server) link(w http.ResponseWriter, r *http.Request) {
	callOf(r.Context()).body.late.Stop() // there is none
	conn, err := link.Accept(w, r, s.opts.Write)
	if err != nil {
		return
	}
	t := &trunk{s: s, conn: conn, caller: callerOf(r.Context()), backlog: semaphore.NewWeighted(backlogBytes), channels: map[uint64]*channel{}}
	t.replies.New = func() any { return new(reply) }
	t.late = time.AfterFunc(s.opts.Upload, conn.Close)
	t.late.Stop()
	t.workers.Go(t.drain)
	defer t.close()
	for err == nil {
		err = t.receive()
	}
	s.opts.Logger.Debug("a link ended", "client", r.RemoteAddr, "why", err)
}

func (t *trunk) close() {
	t.conn.Close()
	for _, c := range t.all() {
		c.close(context.Canceled)
	}
	t.workers.Wait()
}

func (t *trunk) all() []*channel {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.channels))
}

// receive acts on one frame. An error ends the link.
func (t *trunk) receive() error {
	if t.conn.Queued() > answerBytes {
		_ = t.conn.Flush() // reading tells
	}
	h, err := t.conn.Next()
	if err != nil {
		return err
	}
	t.mu.Lock()
	c, open := t.channels[h.Channel], len(t.channels)
	t.mu.Unlock()
	switch {
	case h.Kind == link.Open && c == nil && open < link.MaxSessions && h.Length <= link.MaxOpen:
		return t.open(h.Channel)
	case h.Kind != link.Batch && h.Kind != link.End:
		return fmt.Errorf("unexpected frame of kind %d and %d bytes on channel %d, with %d sessions open", h.Kind, h.Length, h.Channel, open)
	case c == nil:
	case h.Kind == link.End:
		c.close(nil)
	default:
		data, err := t.batch(h.Length)
		if err == nil {
			err = c.take(data)
		}
		if err != nil && c.ctx.Err() == nil { // else the link broke, which ends all its sessions
			c.stop(err)
		}
	}
	return context.Cause(t.conn.Context())
}

// open begins a session.
func (t *trunk) open(number uint64) error {
	request := new(varvev1.AppendSessionOpen)
	payload, err := t.conn.Payload()
	if err == nil {
		err = proto.Unmarshal(payload, request)
	}
	if err == nil {
		err = t.backlog.Acquire(t.conn.Context(), waitCost)
	}
	if err != nil {
		return err
	}
	c := newChannel(t, number)
	t.mu.Lock()
	t.channels[number] = c
	t.mu.Unlock()
	c.Go(func() {
		defer t.backlog.Release(waitCost)
		c.open(request)
	})
	return nil
}

// batch reads a frame's payload, within the bounds of all that arrives.
func (t *trunk) batch(size int) ([]byte, error) {
	if size > maxMessage {
		return nil, tooLarge(maxMessage)
	}
	if !t.conn.Arrived() {
		t.late.Reset(t.s.opts.Upload)
		defer t.late.Stop()
		b := &body{src: io.NopCloser(t.conn), s: t.s, late: t.late}
		defer b.release()
		if !b.claim(int64(size)) {
			return io.ReadAll(b)
		}
		data := t.s.batches.Borrow(size)
		return data, t.readInSteps(data)
	}
	data := t.s.batches.Borrow(size)
	_, err := io.ReadFull(t.conn, data)
	return data, err
}

// hold waits for room for a batch in the backlog: of this link, and of all.
func (t *trunk) hold(ctx context.Context, data []byte) error {
	cost := int64(len(data)) + waitCost
	if err := t.backlog.Acquire(ctx, cost); err != nil {
		return err
	}
	if err := t.s.backlogs.Take(ctx, cost); err != nil {
		t.backlog.Release(cost)
		return err
	}
	return nil
}

// release gives back what hold took.
func (t *trunk) release(data []byte) {
	t.s.backlogs.Add(-(int64(len(data)) + waitCost))
	t.backlog.Release(int64(len(data)) + waitCost)
}

// forget takes a session off the list.
func (t *trunk) forget(c *channel) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.channels, c.number)
	t.noteEmpty()
}

// noteEmpty tells drain when it has nothing to wait for. t.mu is held.
func (t *trunk) noteEmpty() {
	if len(t.channels) == 0 && t.emptied != nil {
		close(t.emptied)
		t.emptied = nil
	}
}

// drain ends the link when the server stops, once all that was taken is answered.
func (t *trunk) drain() {
	over := t.conn.Context().Done()
	select {
	case <-t.s.drain.Done():
	case <-over:
		return
	}
	emptied := make(chan struct{})
	t.mu.Lock()
	t.emptied = emptied
	t.noteEmpty()
	t.mu.Unlock()
	for _, c := range t.all() { // later ones are not opened
		c.stop(api.ErrStopping)
	}
	<-emptied // at the latest when the link ends
	t.conn.Shutdown()
	select {
	case <-time.After(farewell):
		t.conn.Close()
	case <-over:
	}
}
