package planner

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func TestACopyJoinsTheRangesOfALargeObject(t *testing.T) {
	from, want := mem.New("source"), make([]byte, pieceSize+rangeSize+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want) // It never fails.
	info, err := from.Put(t.Context(), "large", bucket.Bytes(want), bucket.PutOptions{})
	if err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(want)+1)
	n, err := (&pieces{ctx: t.Context(), from: from, Info: info, wide: true}).ReadAt(got, 0)
	if err != io.EOF || !bytes.Equal(got[:n], want) {
		t.Errorf("read %d bytes and %v, want the object's %d bytes and its end", n, err, len(want))
	}
}
