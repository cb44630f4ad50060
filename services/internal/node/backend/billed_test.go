package backend

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func TestRequestsCountPagesAndBatches(t *testing.T) {
	for objects, pages := range map[int]uint64{1: 1, 1000: 1, 1001: 2, 2500: 3} {
		b := newBucket(mem.New("test"), slog.New(slog.DiscardHandler), prometheus.NewRegistry())
		b.Admit()
		for i := range objects {
			if _, err := b.gate.Put(t.Context(), fmt.Sprint("a/", i), bucket.Bytes([]byte("abc")), bucket.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := b.gate.Get(t.Context(), "a/0", 1, 2); err != nil {
			t.Fatal(err)
		}
		var keys []string
		for info, err := range b.List(t.Context(), "", "") {
			if err != nil {
				t.Fatal(err)
			}
			keys = append(keys, info.Key)
		}
		if err := b.gate.Delete(t.Context(), keys); err != nil {
			t.Fatal(err)
		}
		got := b.Requests()
		want := Requests{Start: got.Start, Period: got.Period, Puts: uint64(objects), Gets: 1, Lists: pages, Deletes: pages, ReadBytes: 2, WrittenBytes: uint64(3 * objects)}
		if got != want {
			t.Errorf("%d objects: requests = %+v, want %+v", objects, got, want)
		}
	}
}
