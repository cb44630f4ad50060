package storage_test

import (
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func TestReadsFindTheManifestThatTheLogNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &brokertest.OmittingBucket{Bucket: mem.New("test")}
		o := segmenting(1)
		o.Bucket = b
		n := nodetest.StartNode(t, o)
		id := threeSegments(n)
		b.Hide("manifests/")
		n.Restart(0)
		brokertest.StartOf(t, n, id)
		if spans, _, err := n.Broker.Reads().Locate(n.Cluster().Context(), id, 0, 1<<20); err != nil || len(spans) != 3 {
			t.Errorf("Locate = %d segments, %v, want 3", len(spans), err)
		}
	})
}

func TestRangeDownloadsCountAsReadBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, segmenting(1))
		spans, _, err := n.Broker.Reads().Locate(n.Cluster().Context(), threeSegments(n), 0, 1<<20)
		if err != nil || len(spans) == 0 {
			t.Fatalf("Locate = %d segments, %v, want some", len(spans), err)
		}
		key, err := tiering.ParseSegmentKey(spans[0].Segment.Key)
		if err != nil {
			t.Fatal(err)
		}
		const metric = "varve_read_bytes_total"
		var length int64
		for _, block := range spans[0].Blocks {
			length += int64(block.Len)
		}
		want := brokertest.MetricSum(n.Broker, metric) + float64(length)
		_, blocks, err := n.Broker.Reads().Blocks(n.Cluster().Context(), key, spans[0].Blocks[0].At, length, func() meta.Offset { return 0 })
		if err != nil {
			t.Fatal(err)
		}
		for _, err := range blocks {
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := brokertest.MetricSum(n.Broker, metric); got != want {
			t.Errorf("%s after the download = %v, want %v", metric, got, want)
		}
	})
}
