package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// maxMessage bounds a message of another broker. It holds the largest batch.
const maxMessage = link.MaxFrame + batch.MaxLargeBatch

// linkPath is where a lane is opened as a link. Its frames:
//
//	Open    a PeerHello, first from either side
//	Batch   a message:  length of body 4, little-endian | body | entries, as the log has them
//	End     in place of the second hello: why not, as text
//
// The channel field of a Batch frame holds the message's kind and version, as PeerMessage.tag
// does. It is 0 in the other frames.
const linkPath = "/varve.v1.PeerService/link"

// silence is after how long without a byte a connection counts as dead.
const silence = 3 * time.Second

// linked is a [stream] over a link. Entries are written from where they lie, and stay where
// they are read to.
type linked struct {
	conn         *link.Conn
	buffers      *batch.Pool
	sent, posted encoder
}

// encoder keeps the room that messages are taken apart in.
type encoder struct {
	heads []byte // length and headers
	parts [][]byte
}

// frame hands a message's parts to a connection, which copies the heads: they are short.
func (e *encoder) frame(m *Message, add func(uint64, link.Kind, link.Lender, ...[]byte)) {
	e.heads = binary.LittleEndian.AppendUint32(e.heads[:0], uint32(len(m.Body)))
	e.parts = append(e.parts[:0], e.heads, m.Body)
	for i := range m.Entries {
		e.heads, _ = m.Entries[i].AppendHeader(e.heads)
		e.parts = append(e.parts, e.heads[len(e.heads)-entry.HeaderSize:], m.Entries[i].Payload)
	}
	add(m.tag(), link.Batch, nil, e.parts...)
	clear(e.parts)
}

func (l *linked) greet(h *peerpb.PeerHello) error {
	b, err := proto.Marshal(h)
	if err != nil {
		return err
	}
	l.conn.Add(0, link.Open, nil, b)
	return l.conn.Flush()
}

func (l *linked) greeting() (*peerpb.PeerHello, error) {
	h, err := l.conn.Next()
	if err != nil {
		return nil, err
	}
	if h.Kind != link.Open && h.Kind != link.End || h.Length > link.MaxOpen {
		return nil, meta.Invalidf("the first message from another broker is not a valid handshake")
	}
	b, err := l.conn.Payload()
	if err != nil {
		return nil, err
	}
	if h.Kind == link.End {
		return nil, errors.New(string(b))
	}
	hello := new(peerpb.PeerHello)
	return hello, proto.Unmarshal(b, hello)
}

func (l *linked) send(list []Message) error {
	for i := range list {
		l.sent.frame(&list[i], l.conn.Add)
	}
	return l.conn.Flush()
}

func (l *linked) post(m Message) bool {
	if m.size()+l.conn.Queued() >= link.LendFrom {
		return false
	}
	l.posted.frame(&m, l.conn.Post)
	return true
}

func (l *linked) receive(each func(m Message, entries []byte) error) error {
	h, err := l.conn.NextUpTo(maxMessage)
	if err != nil {
		return err
	}
	b := l.buffers.Borrow(h.Length)
	if _, err := io.ReadFull(l.conn, b); err != nil {
		return err
	}
	if h.Kind != link.Batch || len(b) < 4 || binary.LittleEndian.Uint32(b) > uint32(len(b)-4) {
		return meta.Invalidf("malformed message from another broker: frame kind %d, length %d", h.Kind, len(b))
	}
	end := 4 + int(binary.LittleEndian.Uint32(b))
	m, err := tagged(h.Channel, b[4:end:end])
	if err != nil {
		return err
	}
	if end < len(b) {
		m.Memory = []*batch.Shared{l.buffers.Share(b)}
	}
	return each(m, b[end:])
}

func (l *linked) stop() { l.conn.Close() }

// link opens a stream as a link.
func (n *Node) link(ctx context.Context, to *Client) (stream, error) {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	conn, err := link.DialWith(ctx, to, BaseURL+linkPath, silence)
	if err != nil {
		return nil, err
	}
	return &linked{conn: conn, buffers: n.buffers}, nil
}

// linked serves a lane that another broker opened as a link.
func (n *Node) linked(w http.ResponseWriter, r *http.Request) {
	conn, err := link.Accept(w, r, 0)
	if err != nil {
		return
	}
	defer conn.Close()
	if met, err := n.answer(conn.Context(), &linked{conn: conn, buffers: n.buffers}); !met {
		conn.Add(0, link.End, nil, []byte(err.Error()))
		_ = conn.Flush() // it hangs up either way
	}
}
