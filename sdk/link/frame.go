package link

import "encoding/binary"

// Kind says what a frame holds.
type Kind uint8

// The kinds of frames. Numbers are for ever.
const (
	heartbeat Kind = iota
	Open           // begins a channel
	Batch          // what the channel is for
	Answer         // to an Open or a Batch
	End            // ends a channel
)

const (
	// MaxFrame bounds a frame's payload, in bytes.
	MaxFrame = 8 << 20
	// MaxOpen bounds that of an [Open].
	MaxOpen = 4 << 10

	// AppendPath is where a server takes connections for appending sessions.
	AppendPath = "/link/append"
	// MaxSessions is how many of them may be open on one connection.
	MaxSessions = 1 << 16
	// SessionWindow is how many bytes of batches a session should have without an answer,
	// but for the last one. A server holds four times that for a connection before it stops
	// reading, so one session that waits holds up no other.
	SessionWindow = 8 << 20
)

// Header stands before each payload.
type Header struct {
	Length  int // of the payload: 0 to MaxFrame bytes
	Channel uint64
	Kind    Kind
}

const headerSize = 13

func (h Header) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(h.Length))
	return append(binary.LittleEndian.AppendUint64(b, h.Channel), byte(h.Kind))
}

// LendFrom is the size in bytes from which a part of a frame is written from where its owner
// has it. A shorter one is copied at once.
const LendFrom = 8 << 10

// A Lender is told when the bytes of its frame are not needed any more.
type Lender interface {
	// Returned must not block.
	Returned()
}

// frames are what one system call writes: own bytes and, between them, lent ones.
type frames struct {
	own     []byte
	lent    []lent
	lenders []Lender
	size    int // bytes
	count   int
}

type lent struct {
	behind int // so many own bytes
	bytes  []byte
}

// add reports whether it keeps any of the parts.
func (f *frames) add(channel uint64, kind Kind, parts [][]byte) (keeps bool) {
	h := Header{Channel: channel, Kind: kind}
	for _, p := range parts {
		h.Length += len(p)
	}
	f.count++
	f.own, f.size = h.append(f.own), f.size+headerSize+h.Length
	for _, p := range parts {
		if len(p) < LendFrom {
			f.own = append(f.own, p...)
		} else {
			f.lent, keeps = append(f.lent, lent{len(f.own), p}), true
		}
	}
	return keeps
}

// buffers appends all bytes to a list, in order.
func (f *frames) buffers(list [][]byte) [][]byte {
	from := 0
	for _, l := range f.lent {
		if l.behind > from {
			list = append(list, f.own[from:l.behind])
		}
		list, from = append(list, l.bytes), l.behind
	}
	if from < len(f.own) {
		list = append(list, f.own[from:])
	}
	return list
}

// reset returns what was lent, and keeps the room.
func (f *frames) reset() {
	for _, l := range f.lenders {
		l.Returned()
	}
	clear(f.lent)
	clear(f.lenders)
	*f = frames{own: f.own[:0], lent: f.lent[:0], lenders: f.lenders[:0]}
}
