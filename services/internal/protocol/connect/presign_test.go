//go:build minio

package connect_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/infra/store/minio"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

// Rows: T11. Clients read from a real object store by URLs that the server signs; it sends
// none of the records itself. Another lineage's position finds nothing.
func TestT11_PresignedReads(t *testing.T) {
	store, err := minio.Start(t.Context(), minio.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Kill)
	if err := store.MakeBucket(t.Context(), "past"); err != nil {
		t.Fatal(err)
	}
	objects, err := s3.Open(t.Context(), store.URL("past", "prefix"), s3.Options{AccessKey: store.AccessKey(), SecretKey: store.SecretKey()})
	if err != nil {
		t.Fatal(err)
	}
	// Neither a read ahead nor a merge fetches a segment.
	w := start(t, settings{flags: unmerged(), uncached: true, bucket: objects, signer: objects})
	w.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if "http://"+address == store.Endpoint() {
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		return w.Dial(ctx, network, address)
	}
	records := w.past("a/b", 24)
	w.cold("a/b")
	var relayed atomic.Int64
	w.Faults.Watch(func(c fault.Call) { relayed.Add(c.Length) })
	w.whole("a/b", records)
	w.Faults.Watch(nil)
	if relayed.Load() > 12<<20 || w.direct() != 0 {
		t.Errorf("the server fetched %d bytes itself, and gave %d ranges", relayed.Load(), w.direct())
	}
	found := w.located("a/b", 0)
	if url := found.GetSpans()[0].GetUrl(); !strings.HasPrefix(url, store.Endpoint()) || !strings.Contains(url, "X-Amz-Expires=300") {
		t.Errorf("%s", url)
	}
	own, err := w.streams.LocateSegments(w.Context(), &varvev1.LocateSegmentsRequest{Stream: "a/b", ThroughServer: true})
	if err != nil || !strings.HasPrefix(own.GetSpans()[0].GetUrl(), "/streams/a/b/") {
		t.Errorf("%v, %v", own, err)
	}
	none, err := w.streams.LocateSegments(w.Context(), &varvev1.LocateSegmentsRequest{Stream: "a/b", Lineage: proto.Uint64(found.GetLineage() + 1)})
	if err != nil || len(none.GetSpans()) != 0 {
		t.Errorf("%v, %v", none, err)
	}
}
