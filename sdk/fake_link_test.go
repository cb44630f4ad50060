package sdk

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// fakeSession is a Connect call, or a channel of a link.
type fakeSession interface {
	Receive() (*varvev1.AppendSessionRequest, error)
	Send(*varvev1.AppendSessionResponse) error
}

type fakeChannel struct {
	conn     *link.Conn
	number   uint64
	ctx      context.Context
	cancel   func()
	requests chan *varvev1.AppendSessionRequest
}

func (c *fakeChannel) Receive() (*varvev1.AppendSessionRequest, error) {
	select {
	case r := <-c.requests:
		return r, nil
	case <-c.ctx.Done():
		return nil, io.EOF
	}
}

func (c *fakeChannel) Send(m *varvev1.AppendSessionResponse) error { return c.post(link.Answer, m) }

func (c *fakeChannel) post(kind link.Kind, m proto.Message) error {
	b, err := proto.Marshal(m)
	c.conn.Add(c.number, kind, nil, b)
	return errors.Join(err, c.conn.Flush())
}

// link serves sessions over a link. One that ends without a reason breaks it for all.
func (f *fake) link(w http.ResponseWriter, r *http.Request) {
	if f.unlinked.Load() {
		http.NotFound(w, r)
		return
	}
	conn, err := link.Accept(w, r, 0)
	if err != nil {
		return
	}
	f.links.Add(1)
	var sessions sync.WaitGroup
	defer sessions.Wait()
	defer conn.Close()
	channels := map[uint64]*fakeChannel{}
	for {
		h, err := conn.Next()
		payload := make([]byte, h.Length)
		if _, short := io.ReadFull(conn, payload); err != nil || short != nil {
			return
		}
		switch h.Kind {
		case link.Open:
			c := &fakeChannel{conn: conn, number: h.Channel, requests: make(chan *varvev1.AppendSessionRequest, 2*maxInFlight)}
			c.ctx, c.cancel = context.WithCancel(conn.Context())
			open := new(varvev1.AppendSessionOpen)
			if err := proto.Unmarshal(payload, open); err != nil || channels[h.Channel] != nil {
				f.t.Errorf("channel %d is opened twice, or badly: %v", h.Channel, err)
			}
			c.requests <- &varvev1.AppendSessionRequest{Open: open}
			channels[h.Channel] = c
			sessions.Go(func() {
				defer c.cancel()
				if d := errorOf("", f.session(c.ctx, c)).Detail; d != nil {
					_ = c.post(link.End, d)
				} else if c.ctx.Err() == nil {
					conn.Shutdown()
				}
			})
		case link.Batch:
			channels[h.Channel].requests <- &varvev1.AppendSessionRequest{Batch: payload}
		case link.End:
			channels[h.Channel].cancel()
		}
	}
}
