package connect_test

import (
	"fmt"
	"strings"
	"testing"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// Rows: S6
func TestALongReadDownloadsSegmentsAndGetsSlicesFromTheBroker(t *testing.T) {
	w := start(t, settings{flags: unmerged()})
	w.make("a/b", 1)
	records := 0
	for i := range 16 {
		n := perSegment
		if i%4 == 3 {
			n = 1
		}
		r := &varvev1.AppendRequest{Stream: "a/b", Ack: varvev1.Ack_ACK_ARCHIVE}
		for range n {
			r.Records = append(r.Records, &varvev1.Record{Value: fmt.Appendf(nil, "%d %s", records, strings.Repeat("v", 60<<10))})
			records++
		}
		if _, err := w.streams.Append(w.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(w.Keys("streams/")); got != 12 {
		t.Fatalf("%d segments, want 12 beside 4 slices", got)
	}
	w.whole("a/b", records)
	if w.direct() == 0 {
		t.Error("the client downloaded no segment itself")
	}
}
