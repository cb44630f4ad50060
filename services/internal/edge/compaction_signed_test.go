package edge_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/servicetest"
)

// signedStore signs the URLs of an object store, and serves them in front of a world's handler.
type signedStore struct{ ranges atomic.Int64 }

const signedHost = "store.invalid"

func (*signedStore) Presign(_ context.Context, key string, _ time.Duration) (string, error) {
	return "http://" + signedHost + "/" + key, nil
}

func (s *signedStore) serve(w *world) {
	broker := w.handler()
	w.setHandler(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.Host != signedHost {
			broker.ServeHTTP(rw, r)
			return
		}
		data, err := readObject(r.Context(), w, strings.TrimPrefix(r.URL.Path, "/"))
		if err != nil {
			http.Error(rw, err.Error(), http.StatusNotFound)
			return
		}
		s.ranges.Add(1)
		http.ServeContent(rw, r, "", time.Time{}, bytes.NewReader(data))
	}))
}

func readObject(ctx context.Context, w *world, key string) ([]byte, error) {
	info, err := w.Bucket.Head(ctx, key)
	if err != nil {
		return nil, err
	}
	return w.Bucket.Get(ctx, key, 0, info.Size)
}

// Rows: K3, T11
func TestReadsBySignedURLCrossTheGapsOfCompaction(t *testing.T) {
	store := &signedStore{}
	node := servicetest.Options{Defaults: catalog.StreamConfig{SegmentBytes: 1 << 20}}
	bubble(t, settings{node: node, api: api.Options{Presigner: store}}, func(t *testing.T, w *world) {
		store.serve(w)
		c, minute := compacted{w, w.sdkClient()}, durationpb.New(time.Minute)
		_, err := c.sdk.CreateStream(t.Context(), "a/b", sdk.CreateOptions{Settings: &sdk.StreamSettings{Compact: new(true), CompactionLag: minute, DeleteRetention: minute}})
		c.must(err)
		// Each append has gaps at its start, inside and at its end. One between them leaves nothing.
		var want []uint64
		next := uint64(0)
		for i := range 6 {
			var pairs []string
			for range 1000 {
				key := fmt.Sprint(next)
				pairs, want, next = append(pairs, key+"=old", key+"="+strings.Repeat("v", 800)), append(want, next+1), next+2
			}
			c.set("a/b", append(pairs, "gone=1")...)
			if next++; i == 3 {
				c.set("a/b", "gone="+strings.Repeat("v", 600<<10), "gone=2")
				next += 2
			}
		}
		c.set("a/b", "gone")
		time.Sleep(10 * time.Minute)
		for _, from := range []uint64{0, 1, 2000} {
			before := store.ranges.Load()
			first, _ := slices.BinarySearch(want, from)
			c.same(fmt.Sprint("from ", from), c.offsetsFrom("a/b", sdk.FromOffset(from)), want[first:]...)
			if signed, served := store.ranges.Load()-before, c.direct(); signed == 0 || served > 0 {
				t.Errorf("from %d: %d ranges came from the store and %d from the broker, want some and none", from, signed, served)
			}
		}
		c.same("up to an offset in a gap", c.offsets("a/b", sdk.UntilOffset(want[5500]-1)), want[:5500]...)
	})
}
