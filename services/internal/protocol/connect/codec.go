package connect

import (
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/parse"
)

// codec decodes the messages of clients. Connect would answer a codec's error itself, without a
// detail, and gives a codec no access to the request. So a message that is invalid or expensive
// to decode comes out empty and marked, and [call.decoded] deals with it.
type codec struct {
	parse.Codec
	index int // In parse.Codecs.
}

func codecs() []connect.HandlerOption {
	var list []connect.HandlerOption
	for i, c := range parse.Codecs() {
		list = append(list, connect.WithCodec(codec{c, i}))
	}
	return list
}

// A mark is the only unknown field of a message. A client cannot forge one, because decoding
// drops unknown fields.
const (
	// invalidMark holds the reason why the message was not decoded.
	invalidMark = protowire.MaxValidNumber - iota
	// deferredMark holds the codec's index, the cost of decoding and the encoded message.
	deferredMark
)

// cheapBytes is the cost up to which a message is decoded without reserving memory first, if its
// own size is less.
const cheapBytes = 16 << 10

// Unmarshal decodes a message, or marks it.
func (c codec) Unmarshal(b []byte, m any) error {
	p, ok := m.(proto.Message)
	if !ok {
		return fmt.Errorf("%T is not a protobuf message", m)
	}
	cost, err := c.Check(b, p.ProtoReflect().Descriptor())
	switch {
	case err != nil:
	case cost > max(cheapBytes, int64(len(b))):
		mark(p, deferredMark, protowire.AppendVarint([]byte{byte(c.index)}, uint64(cost)), b)
	default:
		err = c.Decode(b, p)
	}
	if err != nil {
		mark(p, invalidMark, nil, []byte(err.Error()))
	}
	return nil
}

func mark(m proto.Message, field protowire.Number, head, rest []byte) {
	proto.Reset(m)
	b := protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.BytesType), uint64(len(head)+len(rest)))
	m.ProtoReflect().SetUnknown(append(append(b, head...), rest...))
}

// decoded completes the decoding of a received message, or says what is wrong with it.
func (c *call) decoded(m any) error {
	p, ok := m.(proto.Message)
	if !ok {
		return nil
	}
	b := p.ProtoReflect().GetUnknown()
	if len(b) == 0 {
		if c.body.share.Held() > cheapBytes { // Padding must not hold memory while a call waits.
			c.s.arriving.n.Shrink(&c.body.share, 2*int64(proto.Size(p)))
		}
		return nil
	}
	field, _, n := protowire.ConsumeTag(b)
	b, _ = protowire.ConsumeBytes(b[n:])
	if field == deferredMark {
		cost, n := protowire.ConsumeVarint(b[1:])
		// The most expensive message must fit a server that is otherwise idle.
		if err := c.body.book(min(int64(cost), max(0, c.s.opts.Arriving*3/4-c.body.share.Held()+c.body.prepaid))); err != nil {
			return err
		}
		err := parse.Codecs()[b[0]].Decode(b[1+n:], p)
		if err == nil {
			// Fields that overwrite each other cost nothing afterwards. No byte decodes to more than 256.
			c.s.arriving.n.Shrink(&c.body.share, 256*int64(proto.Size(p)))
			return nil
		}
		b = []byte(err.Error())
	}
	return meta.Invalidf("the request is not a valid %s: %s", p.ProtoReflect().Descriptor().FullName(), b)
}
