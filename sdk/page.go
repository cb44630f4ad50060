package sdk

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// pageCodec is protobuf, but that the batches of a reading session's pages are put into
// memory of a pool, to which a read that keeps no record gives it back.
type pageCodec struct{ buffers *batch.Pool }

// Numbers of ReadSessionResponse.page, ReadResponse.batches and StoredBatch.data.
const pageField, batchesField, dataField = 1, 1, 4

// Name is connect.Codec's.
func (pageCodec) Name() string { return "proto" }

// Marshal is connect.Codec's.
func (c pageCodec) Marshal(m any) ([]byte, error) { return c.MarshalAppend(nil, m) }

// MarshalAppend encodes a message to the end of b; connect looks for it.
func (pageCodec) MarshalAppend(b []byte, m any) ([]byte, error) {
	if p, ok := m.(proto.Message); ok {
		b, err := proto.MarshalOptions{}.MarshalAppend(b, p)
		if err != nil { // text that is not UTF-8, which no retry mends
			return nil, invalidf("", "names, tokens and header names must be UTF-8: %v", err)
		}
		return b, nil
	}
	return nil, fmt.Errorf("%T is not a protobuf message", m)
}

// Unmarshal is connect.Codec's.
func (c pageCodec) Unmarshal(b []byte, m any) error {
	switch m := m.(type) {
	case *varvev1.ReadSessionResponse:
		m.Reset()
		return mergeBut(b, m, pageField, func(b []byte) error {
			if m.Page == nil {
				m.Page = new(varvev1.ReadResponse)
			}
			return c.page(b, m.Page)
		})
	case proto.Message:
		return proto.Unmarshal(b, m)
	}
	return fmt.Errorf("%T is not a protobuf message", m)
}

func (c pageCodec) page(b []byte, page *varvev1.ReadResponse) error {
	return mergeBut(b, page, batchesField, func(b []byte) error {
		stored := new(varvev1.StoredBatch)
		page.Batches = append(page.Batches, stored)
		return mergeBut(b, stored, dataField, func(b []byte) error {
			stored.Data = append(c.buffers.Get(len(b))[:0], b...)
			return nil
		})
	})
}

// mergeBut decodes b into m, but for one field of bytes, whose values it hands over.
func mergeBut(b []byte, m proto.Message, field protowire.Number, each func([]byte) error) error {
	merge := proto.UnmarshalOptions{Merge: true}
	for at := 0; at < len(b); {
		number, kind, size := protowire.ConsumeField(b[at:])
		if size < 0 {
			return protowire.ParseError(size)
		}
		if number != field || kind != protowire.BytesType {
			at += size
			continue
		}
		_, _, tag := protowire.ConsumeTag(b[at:])
		value, _ := protowire.ConsumeBytes(b[at+tag:])
		if err := merge.Unmarshal(b[:at], m); err != nil {
			return err
		}
		if err := each(value); err != nil {
			return err
		}
		b, at = b[at+size:], 0
	}
	return merge.Unmarshal(b, m)
}
