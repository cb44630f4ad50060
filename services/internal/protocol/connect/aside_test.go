package connect

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// sessionBody is a session's request as the handler gets it.
func sessionBody(src io.Reader, arriving int64) *body {
	b := &body{src: io.NopCloser(src), s: &Server{opts: Options{Upload: time.Hour, Arriving: arriving}}, enveloped: true, aside: &aside{on: true}}
	b.s.drain = context.Background()
	b.late = time.AfterFunc(time.Hour, func() {})
	return b
}

// receive reads a message as connect and the session do.
func receive(t *testing.T, b *body) (*varvev1.AppendSessionRequest, error) {
	t.Helper()
	head := make([]byte, headSize)
	if _, err := io.ReadFull(b, head); err != nil {
		return nil, err
	}
	rest := make([]byte, binary.BigEndian.Uint32(head[1:]))
	if _, err := io.ReadFull(b, rest); err != nil {
		return nil, err
	}
	r := &varvev1.AppendSessionRequest{}
	if err := proto.Unmarshal(rest, r); err != nil {
		t.Fatal(err)
	}
	if batch := b.aside.take(); r.Batch == nil {
		r.Batch = batch
	}
	return r, nil
}

// A session sees the messages that were sent, whichever batches were taken out on the way.
func TestMessagesKeepTheirBatches(t *testing.T) {
	seven := uint64(7)
	var wire []byte
	var want []*varvev1.AppendSessionRequest
	send := func(b []byte) {
		r := &varvev1.AppendSessionRequest{}
		if err := proto.Unmarshal(b, r); err != nil {
			t.Fatal(err)
		}
		want = append(want, r)
		wire = append(binary.BigEndian.AppendUint32(append(wire, 0), uint32(len(b))), b...)
	}
	for i, n := range []int{0, 1, 100, 1<<14 - 5, 1<<14 - 4, 1<<14 - 1, 1 << 14, 100_000, 1<<21 + 9} {
		batch := protowire.AppendBytes(protowire.AppendTag(nil, batchField, protowire.BytesType), bytes.Repeat([]byte{byte(i + 1)}, n))
		offset := protowire.AppendVarint(protowire.AppendTag(nil, 3, protowire.VarintType), seven)
		send(batch)
		send(append(bytes.Clone(batch), offset...))
		send(append(bytes.Clone(offset), batch...))
		send(append(bytes.Clone(batch), protowire.AppendBytes(protowire.AppendTag(nil, batchField, protowire.BytesType), []byte("the last one counts"))...))
	}
	send(nil)
	for name, src := range map[string]io.Reader{
		"whole": bytes.NewReader(wire), "halves": iotest.HalfReader(bytes.NewReader(wire)), "bytes": iotest.OneByteReader(bytes.NewReader(wire)),
		"with the end": iotest.DataErrReader(bytes.NewReader(wire)),
	} {
		b := sessionBody(src, 1<<30)
		for i, w := range want {
			if got, err := receive(t, b); err != nil || !proto.Equal(got, w) {
				t.Fatalf("%s: message %d has %d bytes of batch and offset %v (%v), want %d and %v", name, i, len(got.GetBatch()), got.GetExpectedOffset(), err, len(w.GetBatch()), w.GetExpectedOffset())
			}
		}
		if _, err := receive(t, b); !errors.Is(err, io.EOF) {
			t.Errorf("%s: the end is %v", name, err)
		}
		if b.release(); b.s.arriving.n.Load() != 0 {
			t.Errorf("%s: %d bytes stay booked", name, b.s.arriving.n.Load())
		}
	}
	large := wire[len(wire)-headSize-(1<<20):]
	copy(large, binary.BigEndian.AppendUint32([]byte{0}, 1<<20))
	copy(large[headSize:], []byte{batchField<<3 | byte(protowire.BytesType), 0xfc, 0xff, 0x3f}) // all the rest
	for _, cut := range []int{3, headSize, headSize + 1, headSize + 3, 1000, 1 << 20} {
		if _, err := receive(t, sessionBody(bytes.NewReader(large[:cut]), 1<<30)); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("a message that ends after %d bytes: %v", cut, err)
		}
	}
	if r, err := receive(t, sessionBody(bytes.NewReader(large), 1<<30)); err != nil || len(r.GetBatch()) != 1<<20-4 {
		t.Errorf("the whole message: a batch of %d bytes, %v", len(r.GetBatch()), err)
	}
}

// Memory that is taken for what only was announced is bounded; beyond that a message is
// read as any other.
func TestAnnouncedBytesAreBounded(t *testing.T) {
	batch := make([]byte, 1<<20)
	message, err := proto.Marshal(&varvev1.AppendSessionRequest{Batch: batch})
	if err != nil {
		t.Fatal(err)
	}
	wire := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	for arriving, want := range map[int64]int64{3 << 20: 1 << 20, 3 << 19: 0} {
		b := sessionBody(bytes.NewReader(wire), arriving)
		r, err := receive(t, b)
		if err != nil || !bytes.Equal(r.GetBatch(), batch) || b.s.claimed.n.Load() != want {
			t.Errorf("where %d bytes may arrive: %d bytes of batch, %d claimed, want %d; %v", arriving, len(r.GetBatch()), b.s.claimed.n.Load(), want, err)
		}
		if b.release(); b.s.claimed.n.Load() != 0 {
			t.Errorf("%d bytes stay claimed", b.s.claimed.n.Load())
		}
	}
}
