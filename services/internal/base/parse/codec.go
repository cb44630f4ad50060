package parse

import (
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Codec is a [connect.Codec] that checks the limits of a message before it decodes it.
type Codec struct {
	name string
	json bool
}

// Codecs returns the codecs that replace those of a Connect handler.
func Codecs() []Codec {
	return []Codec{{"proto", false}, {"json", true}, {"json; charset=utf-8", true}}
}

// HandlerOption makes a Connect handler use [Codecs].
func HandlerOption() connect.HandlerOption {
	var options []connect.HandlerOption
	for _, c := range Codecs() {
		options = append(options, connect.WithCodec(c))
	}
	return connect.WithHandlerOptions(options...)
}

// Name returns the codec's name in content types.
func (c Codec) Name() string { return c.name }

// Marshal encodes a message.
func (c Codec) Marshal(m any) ([]byte, error) { return c.MarshalAppend(nil, m) }

// MarshalAppend encodes a message to the end of b. Connect prefers it to Marshal.
func (c Codec) MarshalAppend(b []byte, m any) ([]byte, error) {
	p, ok := m.(proto.Message)
	switch {
	case !ok:
		return nil, fmt.Errorf("%T is not a protobuf message", m)
	case c.json:
		return protojson.MarshalOptions{}.MarshalAppend(b, p)
	}
	return proto.MarshalOptions{}.MarshalAppend(b, p)
}

// Unmarshal is [Codec.Check] followed by [Codec.Decode].
func (c Codec) Unmarshal(b []byte, m any) error {
	p, ok := m.(proto.Message)
	if !ok {
		return fmt.Errorf("%T is not a protobuf message", m)
	}
	if _, err := c.Check(b, p.ProtoReflect().Descriptor()); err != nil {
		return err
	}
	return c.Decode(b, p)
}

// Check calls [Proto] or [JSON].
func (c Codec) Check(b []byte, m protoreflect.MessageDescriptor) (cost int64, err error) {
	if c.json {
		return JSON(b, m)
	}
	return Proto(b, m)
}

// maxError bounds the error of a decoder, which may quote any amount of the input.
const maxError = 200

// Decode decodes a message that passed [Codec.Check]. It drops unknown protobuf fields.
func (c Codec) Decode(b []byte, m proto.Message) (err error) {
	switch {
	case !c.json:
		err = proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, m)
	case len(b) == 0:
		return errors.New("the body contains nothing: send a JSON object such as {}")
	default:
		err = protojson.Unmarshal(b, m)
	}
	if err == nil {
		return nil
	}
	text := err.Error()
	if len(text) > maxError {
		text = text[:maxError] + "..."
	}
	return errors.New(strings.ToValidUTF8(text, "?"))
}
