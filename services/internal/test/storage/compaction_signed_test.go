package storage_test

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

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// signedStore signs the URLs of an object store, and serves them on a cluster's network.
type signedStore struct{ ranges atomic.Int64 }

const signedHost = "127.0.3.1:9000"

func (*signedStore) Presign(_ context.Context, key string, _ time.Duration) (string, error) {
	return "http://" + signedHost + "/" + key, nil
}

func (s *signedStore) serve(c *nodetest.Cluster) {
	l, err := c.Listen(signedHost)
	if err != nil {
		c.T.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		data, err := readObject(r.Context(), c, strings.TrimPrefix(r.URL.Path, "/"))
		if err != nil {
			http.Error(rw, err.Error(), http.StatusNotFound)
			return
		}
		s.ranges.Add(1)
		http.ServeContent(rw, r, "", time.Time{}, bytes.NewReader(data))
	})}
	go func() { _ = server.Serve(l) }()
	c.T.Cleanup(func() { _ = server.Close() })
}

func readObject(ctx context.Context, c *nodetest.Cluster, key string) ([]byte, error) {
	info, err := c.Bucket.Head(ctx, key)
	if err != nil {
		return nil, err
	}
	return c.Bucket.Get(ctx, key, 0, info.Size)
}

// Rows: K3, T11
func TestReadsBySignedURLCrossTheGapsOfCompaction(t *testing.T) {
	store := &signedStore{}
	options := nodetest.Options{Flags: []string{"--segment-size=1MiB"}, Tune: nodetest.SignedBy(store)}
	nodetest.Run(t, options, func(t *testing.T, cluster *nodetest.Cluster) {
		store.serve(cluster)
		cluster.CreateNamespace("a")
		c, minute := compacted{cluster, cluster.SDK(sdk.Options{})}, durationpb.New(time.Minute)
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
		c.Advance(10 * time.Minute)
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
