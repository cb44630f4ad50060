package connect_test

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// The right header checksum of the frame in lz4Batch, and a wrong one.
const goodLZ4, badLZ4 = 0x82, 0x83

// lz4Batch returns a batch of one record in an LZ4 frame with the given header checksum.
func lz4Batch(value string, checksum byte) []byte {
	plain := nodetest.Batch(batch.NoProducer(), value)
	raw := plain[batch.HeaderSize:]
	size := binary.LittleEndian.AppendUint32(nil, 1<<31|uint32(len(raw)))
	b := slices.Concat(plain[:batch.HeaderSize], []byte{0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, checksum}, size, raw, make([]byte, 4))
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint16(b[21:], uint16(batch.LZ4))
	batch.SetProducer(b, batch.NoProducer())
	return b
}

func wantLZ4Refusal(t *testing.T, path string, d *varvev1.ErrorDetail) {
	t.Helper()
	if d.GetReason() != varvev1.Reason_REASON_INVALID_ARGUMENT || d.GetApplied() != varvev1.Applied_APPLIED_NO ||
		!strings.Contains(d.GetMessage(), "lz4: invalid header checksum") {
		t.Errorf("%s: error = %v, want an invalid argument that names the checksum and was not applied", path, d)
	}
}

func TestAnAppendWithAWrongLZ4ChecksumIsRefused(t *testing.T) {
	overLink(t, settings{}, func(t *testing.T, w *world, l *linked) {
		_, err := w.streams.Append(w.Context(), &varvev1.AppendRequest{Stream: "a/b", Batch: lz4Batch("bad", badLZ4)})
		wantLZ4Refusal(t, "Append", detailOf(t, err))

		s := open(t, w.Context(), w, &varvev1.AppendSessionOpen{Stream: "a/b"})
		defer func() { _ = errors.Join(s.CloseRequest(), s.CloseResponse()) }()
		if err := s.Send(&varvev1.AppendSessionRequest{Batch: lz4Batch("bad", badLZ4)}); err != nil {
			t.Fatal(err)
		}
		m, err := s.Receive()
		if err != nil {
			t.Fatal(err)
		}
		wantLZ4Refusal(t, "AppendSession", m.GetError())

		l.Post(1, link.Batch, nil, lz4Batch("bad", badLZ4))
		wantLZ4Refusal(t, "link", l.answer(1).GetError())
		l.Post(1, link.Batch, nil, lz4Batch("good", goodLZ4))
		l.stored(1, 0)
		if got := w.values("a/b"); !slices.Equal(got, []string{"good"}) {
			t.Errorf("stored values = %q, want only the good one", got)
		}
	})
}

func TestAForwardedAppendWithAWrongLZ4ChecksumIsRefused(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.LedBy(c.Nodes[1], "logs/app")
		streams := c.Nodes[0].Client.Streams
		_, err := streams.Append(t.Context(), &varvev1.AppendRequest{Stream: "logs/app", Batch: lz4Batch("bad", badLZ4)})
		wantLZ4Refusal(t, "Append", detailOf(t, err))
		if _, err := streams.Append(t.Context(), &varvev1.AppendRequest{Stream: "logs/app", Batch: lz4Batch("good", goodLZ4)}); err != nil {
			t.Errorf("append with the right checksum = %v, want no error", err)
		}
	})
}

// Release 1d48396 stored such batches. The test bypasses the API to store one.
func TestAStoredBatchWithAWrongLZ4ChecksumIsReplicatedArchivedAndRead(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.LedBy(c.Nodes[1], "logs/app")
		stored, err := nodetest.SendTo(t.Context(), c.Nodes[1].Broker, id, broker.Append{Batch: lz4Batch("old", badLZ4), Level: replica.Archive})
		if err != nil {
			t.Fatal(err)
		}
		c.Lead(c.Nodes[2], id)
		page, err := c.Nodes[0].Client.Streams.Read(t.Context(),
			&varvev1.ReadRequest{Stream: "logs/app", Start: &varvev1.ReadRequest_Offset{Offset: uint64(stored.First)}})
		if got := page.GetRecords(); err != nil || len(got) != 1 || string(got[0].GetValue()) != "old" {
			t.Errorf("read from the next leader = %v, %v, want the record", got, err)
		}
	})
}
