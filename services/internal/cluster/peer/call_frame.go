package peer

import (
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/varve-io/varve/sdk/link"
)

// CallPath is where a broker opens a link for calls. A broker without such links answers 404.
const CallPath = "/varve.v1.PeerService/calls"

// callerHeader identifies the process that opens a link for calls.
const callerHeader = "Varve-Caller"

// The frames of a link for calls. The channel of a frame is the number of its call, which the caller never uses
// twice. Frames for a call that has ended are ignored. The numbers of the frames never change.
const (
	// From the caller:
	requestFrame link.Kind = 1 // A [CallHeader], and then the request.
	cancelFrame  link.Kind = 2 // The caller no longer waits.

	// To the caller. A reply is one byte of status, and then a message.
	partFrame    link.Kind = 3 // A part of a reply that is not its last.
	replyFrame   link.Kind = 4 // A whole reply, or its last part.
	declineFrame link.Kind = 5 // The call has not run, and will not run.
	abortFrame   link.Kind = 6 // The call has run, but its reply will not come.
	closingFrame link.Kind = 7 // The broker is stopping. The caller closes the link when its calls have ended.
)

const (
	// maxRequestFrame bounds a request, so that none takes long to send or to decode. It fits a link's read buffer.
	maxRequestFrame = 32 << 10
	// maxReplyFrame bounds a part of a reply. Other replies can pass between two parts.
	maxReplyFrame = 256 << 10
	// maxQueuedBytes bounds the frames that wait for a slow connection. Above it, neither end begins another call.
	maxQueuedBytes = 4 << 20
)

// CallKind says which operation a call runs, and so which messages it has.
type CallKind uint8

// CallHeader is what a call carries beside its request.
type CallHeader struct {
	Kind    CallKind
	Timeout time.Duration // Zero means that the call has no deadline.
	Token   string        // The credential of the client for which the call is made.

	TraceParent, TraceState string // The values of the W3C headers with these names.
}

// append encodes a header: the kind in 1 byte, the timeout in 8 bytes of little-endian nanoseconds, and each
// string with its length as a varint before it.
func (h *CallHeader) append(b []byte) []byte {
	b = append(b, byte(h.Kind))
	b = binary.LittleEndian.AppendUint64(b, uint64(h.Timeout))
	for _, s := range [...]string{h.Token, h.TraceParent, h.TraceState} {
		b = protowire.AppendString(b, s)
	}
	return b
}

var errCallHeader = errors.New("a call from another broker has a malformed header")

// parseCall splits the payload of a request frame.
func parseCall(b []byte) (h CallHeader, request []byte, _ error) {
	const fixedSize = 9
	if len(b) < fixedSize {
		return CallHeader{}, nil, errCallHeader
	}
	h.Kind = CallKind(b[0])
	h.Timeout = time.Duration(binary.LittleEndian.Uint64(b[1:]))
	b = b[fixedSize:]
	for _, s := range [...]*string{&h.Token, &h.TraceParent, &h.TraceState} {
		value, n := protowire.ConsumeString(b)
		if n < 0 {
			return CallHeader{}, nil, errCallHeader
		}
		*s, b = value, b[n:]
	}
	return h, b, nil
}

// bufferPool holds the buffers in which one link encodes and receives messages. The zero value is empty.
type bufferPool struct{ pool sync.Pool }

// buffer belongs to a [bufferPool].
type buffer struct {
	bytes []byte
	from  *bufferPool
}

// maxPooledBuffer fits a usual page of records.
const maxPooledBuffer = 1 << 20

func (p *bufferPool) get() *buffer {
	if b, ok := p.pool.Get().(*buffer); ok {
		return b
	}
	return &buffer{from: p}
}

// Returned implements link.Lender. It puts the buffer back into its pool.
func (b *buffer) Returned() {
	if cap(b.bytes) <= maxPooledBuffer {
		b.bytes = b.bytes[:0]
		b.from.pool.Put(b)
	}
}
