package sdk

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// trunk carries all appending sessions of a client to one server over one link.
//
//	none --(a session opens)--> dialling --> linked --(broken, or unused for long)--> none
//	                               +--> refused: sessions are Connect calls for a minute
type trunk struct {
	client    *Client
	transport http.RoundTripper
	url       string

	mu       sync.Mutex
	dialling *dialling // nil: nobody is
	refused  time.Time // until then
	conn     *link.Conn
	unused   *time.Timer         // ends conn
	sessions map[uint64]*session // of conn, by channel
	last     uint64              // channel
}

type dialling struct {
	done chan struct{}
	err  error // valid then
}

// errNoLink says that a session has to be a Connect call.
var errNoLink = errors.New("no link")

// open begins a session, which ends with ctx. A nil trunk has no link.
func (t *trunk) open(ctx context.Context, s *session, open *varvev1.AppendSessionOpen) error {
	request, err := proto.Marshal(open)
	if t == nil || err != nil || len(request) > link.MaxOpen {
		return errNoLink // the call will say what is wrong
	}
	if err := t.connect(ctx); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.conn == nil:
		return errors.New("the connection to the server broke")
	case len(t.sessions) >= link.MaxSessions:
		return errNoLink
	case t.conn.Lag() > t.client.options.ConnectTimeout/10:
		return errNoLink // behind the others' batches it might never open in time
	}
	t.last++
	conn, channel := t.conn, t.last
	t.sessions[channel] = s
	t.unused.Stop()
	s.conn, s.channel, s.window = conn, channel, link.SessionWindow
	conn.Post(channel, link.Open, nil, request)
	context.AfterFunc(ctx, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.end(channel, ctx.Err())
	})
	return nil
}

// end ends a session, unless it has ended. t.mu is held.
func (t *trunk) end(channel uint64, why error) {
	s := t.sessions[channel]
	if s == nil {
		return
	}
	if delete(t.sessions, channel); len(t.sessions) == 0 {
		t.unused.Reset(idleConnection)
	}
	t.conn.Post(channel, link.End, nil)
	s.lane.Store(nil)
	s.err = why
	close(s.answers)
}

// connect waits for the link. All who come meanwhile share one try.
func (t *trunk) connect(ctx context.Context) error {
	d, err := t.attempt()
	if d == nil {
		return err
	}
	select {
	case <-d.done:
		return d.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// attempt returns the try to wait for; nil when there is nothing to wait for.
func (t *trunk) attempt() (*dialling, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.conn != nil || t.dialling != nil:
	case time.Now().Before(t.refused):
		return nil, errNoLink
	case !t.client.start(t.run):
		return nil, context.Canceled
	default:
		t.dialling = &dialling{done: make(chan struct{})}
	}
	return t.dialling, nil
}

// run is the life of one link.
func (t *trunk) run() {
	conn := t.dial()
	if conn == nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(t.client.ctx, conn.Close)()
	var err error
	for memory := new(reply); err == nil; {
		err = t.receive(conn, memory)
	}
	err = fmt.Errorf("the connection to the server broke: %w", conn.Break(err))
	t.mu.Lock()
	defer t.mu.Unlock()
	for channel := range t.sessions {
		t.end(channel, err)
	}
	t.unused.Stop()
	t.conn = nil
}

// dial ends the try that is under way.
func (t *trunk) dial() *link.Conn {
	o := &t.client.options
	ctx, cancel := context.WithTimeout(t.client.ctx, o.ConnectTimeout)
	defer cancel()
	conn, err := link.DialWith(ctx, t.transport, t.url, 2*o.Ping)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil:
		t.conn, t.sessions, t.unused = conn, map[uint64]*session{}, time.AfterFunc(idleConnection, conn.Close)
	case errors.Is(err, link.ErrRefused):
		t.refused, err = time.Now().Add(time.Minute), errNoLink
	case errors.As(err, new(*Error)): // undelivered, as a call would be
	case !link.Unreachable(err):
		err = errNoLink
	}
	t.dialling.err = err
	close(t.dialling.done)
	t.dialling = nil
	return conn
}

// receive hands one frame to its session.
func (t *trunk) receive(conn *link.Conn, memory *reply) error {
	h, err := conn.Next()
	if err != nil {
		return err
	}
	payload, err := conn.Payload()
	if err != nil {
		return err
	}
	switch h.Kind {
	case link.Answer:
		return t.answer(h.Channel, payload, memory)
	case link.End:
		why := new(varvev1.ErrorDetail)
		if err := proto.Unmarshal(payload, why); err != nil {
			return err
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.end(h.Channel, ofDetail("", why, nil))
		return nil
	}
	return fmt.Errorf("protocol error: the server sent a frame of unknown kind %d", h.Kind)
}

// answer gives a session its answer, unless it has ended.
func (t *trunk) answer(channel uint64, encoded []byte, memory *reply) error {
	t.mu.Lock()
	s := t.sessions[channel]
	t.mu.Unlock()
	if s == nil {
		return nil
	}
	if l := s.lane.Load(); l != nil && l.finishNow(s, encoded, memory) {
		return nil
	}
	a := new(varvev1.AppendSessionResponse)
	if err := proto.Unmarshal(encoded, a); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sessions[channel] != s {
		return nil
	}
	return s.deliver(a)
}
