package brokertest

import (
	"bytes"
	"context"
	"io"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// OmittingBucket leaves keys out of its listings.
type OmittingBucket struct {
	bucket.Bucket
	omit atomic.Pointer[func(key string) bool]
}

// Hide omits the keys that contain part from now on. An empty part omits none.
func (b *OmittingBucket) Hide(part string) {
	omit := func(key string) bool { return part != "" && strings.Contains(key, part) }
	b.omit.Store(&omit)
}

func (b *OmittingBucket) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for info, err := range b.Bucket.List(ctx, prefix, after) {
			if omit := b.omit.Load(); err == nil && omit != nil && (*omit)(info.Key) {
				continue
			}
			if !yield(info, err) {
				return
			}
		}
	}
}

// CopyBucket returns a copy of a bucket in memory.
func CopyBucket(t testing.TB, from bucket.Bucket) *mem.Bucket {
	to, ctx := mem.New("copy"), context.Background()
	for info, err := range from.List(ctx, "", "") {
		if err != nil {
			t.Error(err)
			return to
		}
		data, _, err := from.Load(ctx, info.Key, 64<<20)
		if err == nil {
			_, err = to.Put(ctx, info.Key, bucket.Bytes(data), bucket.PutOptions{})
		}
		if err != nil {
			t.Error(err)
		}
	}
	return to
}

// MoveAway removes objects from the bucket, and returns a function that puts them back.
func MoveAway(t *testing.T, n *servicetest.Node, keys ...string) (putBack func()) {
	t.Helper()
	saved := map[string][]byte{}
	for _, key := range keys {
		data, _, err := n.Bucket.Load(t.Context(), key, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		saved[key] = data
	}
	if err := n.Bucket.Delete(t.Context(), keys); err != nil {
		t.Fatal(err)
	}
	return func() {
		for key, data := range saved {
			if _, err := n.Bucket.Put(t.Context(), key, bucket.Bytes(data), bucket.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// RemoveObjects deletes objects from the bucket.
func RemoveObjects(n *servicetest.Node, keys ...string) {
	n.T.Helper()
	if err := n.Bucket.Delete(n.Context(), keys); err != nil {
		n.T.Fatal(err)
	}
}

// FsckSource lets fsck read a bucket.
type FsckSource struct{ bucket.Bucket }

func (s FsckSource) List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	return s.Bucket.List(ctx, prefix, "")
}

func (s FsckSource) Read(ctx context.Context, key string, to io.Writer) error {
	b, _, err := s.Load(ctx, key, 64<<20)
	if err == nil {
		_, err = to.Write(b)
	}
	return err
}

// WantCleanBucket fails the test if fsck finds a fault, a leftover object or no segment.
func WantCleanBucket(t *testing.T, n *servicetest.Node) {
	t.Helper()
	r, err := tiering.Fsck(n.Context(), FsckSource{n.Bucket}, tiering.FsckOptions{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Findings) > 0 || len(r.Loose) > 0 || r.Segments == 0 {
		t.Errorf("fsck: %+v", r)
	}
}

// ObjectsHolding returns the keys of the objects that contain a text.
func ObjectsHolding(t testing.TB, b bucket.Bucket, text string) (keys []string) {
	t.Helper()
	synctest.Wait() // Deletes that are due at this instant are done.
	for info, err := range b.List(t.Context(), "", "") {
		if err != nil {
			t.Fatal(err)
		}
		data, _, err := b.Load(t.Context(), info.Key, 64<<20)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(data, []byte(text)) {
			keys = append(keys, info.Key)
		}
	}
	return keys
}
