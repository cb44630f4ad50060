package connect

import (
	"encoding/binary"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
)

// aside takes large batches out of a session's messages as they arrive, so that each is
// read to where it stays, and not copied there from connect's memory. Connect gets the
// message without it.
//
//	flags 1 | length 4 | tag of batch | its length | batch | other fields, seldom
//	flags 1 | length 4 |                                     other fields
type aside struct {
	front [headSize + 1 + binary.MaxVarintLen32]byte
	head  []byte // of front, for connect
	batch []byte // of the message that connect read last
	on    bool   // the session is open: its client may append
}

func (a *aside) begun() {
	if a != nil {
		a.on = true
	}
}

const (
	headSize = 5
	// asideFrom is the size of a message from which that pays.
	asideFrom = 16 << 10
	// batchField is the number of AppendSessionRequest.batch.
	batchField = 2
)

// take returns the batch that belongs to the message that was just received, or nil.
func (a *aside) take() []byte {
	if a == nil {
		return nil
	}
	batch := a.batch
	a.batch = nil
	return batch
}

// read is [body.Read] without the batches. It never reads past the end of a message.
func (a *aside) read(b *body, p []byte) (int, error) {
	if len(a.head) == 0 && b.have == 0 {
		if err := a.begin(b); err != nil {
			return 0, err
		}
	}
	if len(a.head) > 0 {
		n := copy(p, a.head)
		a.head = a.head[n:]
		return n, nil
	}
	return b.read(p[:min(int64(len(p)), b.left)])
}

// begin reads the start of a message, and its batch if that comes first and is large.
func (a *aside) begin(b *body) error {
	head := a.front[:headSize]
	if _, err := io.ReadFull(reader(b.read), head); err != nil {
		return err
	}
	a.head = head
	if b.left < asideFrom {
		return nil
	}
	lead := a.front[headSize:][:1+protowire.SizeVarint(uint64(b.left))]
	if _, err := io.ReadFull(reader(b.read), lead); err != nil {
		return err
	}
	a.head = a.front[:headSize+len(lead)]
	field, kind, n := protowire.ConsumeTag(lead)
	if field != batchField || kind != protowire.BytesType {
		return nil
	}
	size, m := protowire.ConsumeVarint(lead[n:])
	first := lead[n+max(m, 0):] // of the batch
	if m < 0 || size < uint64(len(first)) || size-uint64(len(first)) > uint64(b.left) || !b.claim(int64(size)) {
		return nil
	}
	batch := append(b.s.batches.Get(int(size))[:0], first...)
	if _, err := io.ReadFull(reader(b.read), batch[len(first):size]); err != nil {
		return err
	}
	a.batch = batch[:size]
	binary.BigEndian.PutUint32(head[1:], uint32(b.left))
	a.head = head
	return nil
}

// reader makes an io.Reader of its method.
type reader func([]byte) (int, error)

func (r reader) Read(p []byte) (int, error) { return r(p) }
