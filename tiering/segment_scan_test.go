package tiering

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// The caller skips some segments and leaves others early. One after the first group of indexes is missing.
func TestReadSegmentsKeepsEntriesWithTheirSegments(t *testing.T) {
	const lost, batches = maxOpen + 3, 8
	w := newWorld(t)
	for range lost + 2 {
		w.append(batches)
		w.archive()
	}
	if err := w.b.Delete(t.Context(), []string{w.manifest.Segments[lost].Key}); err != nil {
		t.Fatal(err)
	}
	i := 0
	for ref, entries := range ReadSegments(t.Context(), w.s, w.manifest.Segments) {
		if take := []int{0, batches + 1, 1}[i%3]; take > 0 {
			var got []entry.Entry
			var failed error
			for e, err := range entries {
				if got, failed = append(got, e), err; len(got) == take {
					break
				}
			}
			if (failed != nil) != (i == lost) {
				t.Fatalf("segment %d: error = %v, want one only for segment %d", i, failed, lost)
			} else if failed == nil {
				sameEntries(t, got, w.archived(ref.FirstOffset)[:min(take, batches)])
			}
		}
		i++
	}
	if i != lost+1 {
		t.Errorf("got %d segments, want %d", i, lost+1)
	}
}

func TestALargeRangeOfAPackIsReadInParts(t *testing.T) {
	w := newWorld(t)
	data := make([]byte, 8<<20+100) // It takes three requests.
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	key, err := w.s.PackIndex().NewKey(pack.Uploaded, 1)
	if err == nil {
		_, err = w.b.Put(t.Context(), key.String(), bucket.Bytes(slices.Clone(data)), bucket.PutOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	before := w.s.Stats().Gets
	got, err := w.s.PackIndex().LoadPackRange(t.Context(), key, 7, int64(len(data)-9))
	if gets := w.s.Stats().Gets - before; err != nil || !bytes.Equal(got, data[7:len(data)-2]) || gets < 3 {
		t.Errorf("got %d bytes in %d requests (error %v), want the range in at least 3", len(got), gets, err)
	}
}
