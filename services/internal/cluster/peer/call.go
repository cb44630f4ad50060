package peer

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// called is a [stream] over PeerService.Exchange, at either end.
type called struct {
	write func(*peerpb.PeerHello, []*peerpb.PeerMessage) error
	read  func() (envelope, error)
	end   func()
}

// envelope is a request or a response of that call.
type envelope interface {
	GetHello() *peerpb.PeerHello
	GetMessages() []*peerpb.PeerMessage
}

func (c called) greet(h *peerpb.PeerHello) error {
	if err := c.write(h, nil); !errors.Is(err, io.EOF) { // then reading says why
		return err
	}
	return nil
}

func (c called) greeting() (*peerpb.PeerHello, error) {
	m, err := c.read()
	return m.GetHello(), err
}

func (c called) send(list []Message) error {
	out := make([]*peerpb.PeerMessage, len(list))
	for i := range list {
		m := &list[i]
		b := make([]byte, 0, m.size()-len(m.Body))
		for j := range m.Entries {
			b = m.Entries[j].Append(b)
		}
		out[i] = &peerpb.PeerMessage{Body: m.Body, Entries: b, Tag: m.tag()}
	}
	return c.write(nil, out)
}

func (called) post(Message) bool { return false }

func (c called) receive(each func(m Message, entries []byte) error) error {
	got, err := c.read()
	if err != nil {
		return err
	}
	for _, m := range got.GetMessages() {
		message, err := tagged(m.GetTag(), m.GetBody())
		if err == nil {
			err = each(message, m.GetEntries())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c called) stop() { c.end() }

// call opens a stream as a Connect call.
func (n *Node) call(ctx context.Context, to *Client) (stream, error) {
	ctx, cancel := context.WithCancel(ctx)
	client := peerpb.NewPeerServiceClient(to, BaseURL, connect.WithAcceptCompression("gzip", nil, nil), connect.WithReadMaxBytes(maxMessage))
	both, err := client.Exchange(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	return called{
		write: func(h *peerpb.PeerHello, list []*peerpb.PeerMessage) error {
			return both.Send(&peerpb.ExchangeRequest{Hello: h, Messages: list})
		},
		read: func() (envelope, error) { return both.Receive() },
		end:  func() { _ = both.CloseRequest(); cancel() },
	}, nil
}

// Exchange is the service's: another broker opened a lane.
func (n *Node) Exchange(ctx context.Context, both *connect.BidiStream[peerpb.ExchangeRequest, peerpb.ExchangeResponse]) error {
	met, err := n.answer(ctx, called{
		write: func(h *peerpb.PeerHello, list []*peerpb.PeerMessage) error {
			return both.Send(&peerpb.ExchangeResponse{Hello: h, Messages: list})
		},
		read: func() (envelope, error) { return both.Receive() },
		end:  ctx.Value(readsKey{}).(*reads).end,
	})
	if !met {
		return connect.NewError(connect.CodeFailedPrecondition, err)
	}
	return err
}

// reads ends the reading of a request, which looks at no context.
type reads struct {
	mu      sync.Mutex
	control *http.ResponseController // nil once the request is over: it must not be touched then
}

type readsKey struct{}

func (r *reads) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.control != nil {
		_ = r.control.SetReadDeadline(time.Unix(1, 0))
	}
}

func (r *reads) over() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.control = nil
}
