package connect_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

type anySigner struct{}

func (anySigner) Presign(context.Context, string, time.Duration) (string, error) {
	return "signed", nil
}

func TestNoDownloadHasTrimmedRecords(t *testing.T) {
	o := nodetest.Options{Flags: []string{"--shared-below=0", "--direct-reads"}, Tune: nodetest.SignedBy(anySigner{})}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		id, client, large := c.Create("n/s", 1)[0], c.Any().Client, strings.Repeat("v", 600<<10)
		c.Append(id, "erased", large, large)
		c.Archive(id, large, large)
		locate := func(offset uint64, throughServer bool) []*varvev1.SegmentSpan {
			r, err := client.Streams.LocateSegments(c.Context(), &varvev1.LocateSegmentsRequest{Stream: "n/s", Offset: offset, ThroughServer: throughServer})
			c.Must(err)
			return r.GetSpans()
		}
		before := locate(0, true)[0]
		if url := locate(3, false)[0].GetUrl(); url != "signed" {
			t.Fatalf("the URL before the trim is %q, want a signed one", url)
		}
		_, err := client.Streams.Trim(c.Context(), &varvev1.TrimRequest{Stream: "n/s", Before: 1})
		c.Must(err)
		if spans := locate(1, true); len(spans) > 0 {
			t.Errorf("spans = %v, want none, because the first block has a trimmed record", spans)
		}
		if url := locate(3, false)[0].GetUrl(); url != before.GetUrl() {
			t.Errorf("the URL of the next block is %q, want the broker's", url)
		}
		first := fmt.Sprintf("bytes=%d-%d", before.GetFirstByte(), before.GetFirstByte()+uint64(before.GetBlocks()[0].GetLength())-1)
		_, body, err := client.Do(c.Context(), http.MethodGet, before.GetUrl(), http.Header{"Range": {first}}, nil)
		if err != nil || !strings.Contains(string(body), "were trimmed") {
			t.Errorf("the first block is %.100q, %v, want a refusal", body, err)
		}
	})
}
