package sdk

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func encodedPage(t testing.TB, data []byte) []byte {
	stored := &varvev1.StoredBatch{BaseOffset: 3, AppendTime: &timestamppb.Timestamp{Seconds: 9}, Data: data}
	b, err := proto.Marshal(&varvev1.ReadSessionResponse{Heartbeat: true, Page: &varvev1.ReadResponse{
		Batches: []*varvev1.StoredBatch{stored, {}, stored}, NextOffset: 5, Tail: proto.Uint64(0),
	}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// asProtobuf checks that the codec makes of bytes what protobuf does, and keeps none of them.
func asProtobuf(t *testing.T, b []byte) {
	got, want := &varvev1.ReadSessionResponse{Page: &varvev1.ReadResponse{Shard: 9}}, new(varvev1.ReadSessionResponse)
	lent := slices.Clone(b)
	err, wantErr := pageCodec{new(batch.Pool)}.Unmarshal(lent, got), proto.Unmarshal(b, want)
	if clear(lent); (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
		t.Fatalf("%x: got %v, %v; want %v, %v", b, got, err, want, wantErr)
	}
}

func TestPageCodecAgainstProtobuf(t *testing.T) {
	b := encodedPage(t, []byte("abc"))
	for i := range b {
		asProtobuf(t, b[:i])
		for range 256 {
			b[i]++
			asProtobuf(t, b)
		}
	}
}

func FuzzPageCodec(f *testing.F) {
	f.Add(bytes.Repeat(encodedPage(f, []byte("abc")), 2)) // two messages are merged
	f.Add(encodedPage(f, bytes.Repeat([]byte("abc"), 3000)))
	f.Fuzz(asProtobuf)
}

// With a wrong number of a field the codec would be right, but of no use.
func TestPageCodecUsesThePool(t *testing.T) {
	const size = 9000
	c, m := pageCodec{new(batch.Pool)}, new(varvev1.ReadSessionResponse)
	if err := c.Unmarshal(encodedPage(t, make([]byte, size)), m); err != nil {
		t.Fatal(err)
	}
	if got, want := cap(m.GetPage().GetBatches()[0].GetData()), cap(c.buffers.Get(size)); got != want {
		t.Errorf("a batch lies in %d bytes; the pool gives %d", got, want)
	}
}
